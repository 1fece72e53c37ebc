package core

import (
	"context"
	"sync"
	"time"
)

// AllowPauses lets the client stop reading for up to limit. It is for a response that counts against
// its namespace's share. The usual timeout applies again once ctx ends, or the handler calls end, as it must.
func (w *Response) AllowPauses(ctx context.Context, limit time.Duration) (end func()) {
	usual := w.swapTimeout(limit)
	restore := sync.OnceFunc(func() {
		w.swapTimeout(usual)
		w.extend()
	})
	stop := context.AfterFunc(ctx, restore)
	return func() {
		stop()
		restore()
	}
}

func (w *Response) swapTimeout(timeout time.Duration) (old time.Duration) {
	w.timing.Lock()
	defer w.timing.Unlock()
	old, w.timeout = w.timeout, timeout
	return old
}
