package blobs

import (
	"context"
	"sync"

	"holdfast/internal/stall"
)

// arrivals are the objects that are on their way to this node, so that none comes twice.
type arrivals struct {
	objects sync.Map // to a channel that is closed when the transfer has ended
}

// tryBegin claims an object until end is called, which may be done more than once. If
// another transfer has it, end does nothing, and busy is closed when that one has ended.
func (a *arrivals) tryBegin(object string) (end func(), busy <-chan struct{}) {
	ended := make(chan struct{})
	if other, taken := a.objects.LoadOrStore(object, ended); taken {
		return func() {}, other.(chan struct{})
	}
	return sync.OnceFunc(func() {
		a.objects.Delete(object)
		close(ended)
	}), nil
}

// begin is tryBegin, but waits for other transfers. The object may then have arrived.
func (a *arrivals) begin(ctx context.Context, object string) (end func(), err error) {
	defer stall.Pause(ctx)()
	for ctx.Err() == nil {
		end, busy := a.tryBegin(object)
		if busy == nil {
			return end, nil
		}
		select {
		case <-busy:
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}
