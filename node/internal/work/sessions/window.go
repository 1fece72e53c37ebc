package sessions

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// The bounds of the input that a node has not acknowledged.
const (
	inputWindow      = 8 // frames
	inputWindowBytes = 3 * UploadChunkBytes
)

// window keeps a server's input within those bounds.
type window struct {
	free  *semaphore.Weighted
	costs chan int64 // of the unacknowledged frames, oldest first
}

func newWindow() *window {
	return &window{free: semaphore.NewWeighted(inputWindowBytes), costs: make(chan int64, inputWindow)}
}

// take waits until a frame with so much data may be sent.
func (w *window) take(ctx context.Context, bytes int) error {
	cost := int64(max(bytes, inputWindowBytes/inputWindow))
	if err := w.free.Acquire(ctx, cost); err != nil {
		return err
	}
	w.costs <- cost
	return nil
}

// acknowledge frees the space of the oldest frame.
func (w *window) acknowledge() {
	select {
	case cost := <-w.costs:
		w.free.Release(cost)
	default:
	}
}
