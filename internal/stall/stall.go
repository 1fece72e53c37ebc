// Package stall ends work that has stopped making progress. It takes the place of a
// deadline for work of unbounded size, which may be slow without being stuck.
//
// A watchdog travels in a context. Whatever moves bytes or waits for a turn under that
// context tells every watchdog above it, so callers need not know how the work is done.
//
// The package starts no goroutines, and its locks are leaves.
package stall

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// pieceBytes is what a Writer writes between two reports. It takes about a second at 250 kbit/s.
	pieceBytes = 32 << 10
	// The size doubles up to maxPieceBytes while pieces take less than fastPiece, because the
	// sender of a fast link pauses after each.
	maxPieceBytes = 256 << 10
	fastPiece     = 10 * time.Millisecond
)

// ErrStalled is wrapped by the cause of a context that its watchdog has ended.
var ErrStalled = errors.New("no progress")

type watchdogKey struct{}

type watchdog struct {
	parent  *watchdog
	timeout time.Duration
	timer   *time.Timer

	mu     sync.Mutex
	pauses int
}

func watchdogOf(ctx context.Context) *watchdog {
	w, _ := ctx.Value(watchdogKey{}).(*watchdog)
	return w
}

// restart gives the work its whole timeout again, from the end of the last pause.
func (w *watchdog) restart(morePauses int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pauses += morePauses
	if w.pauses > 0 {
		w.timer.Stop()
		return
	}
	w.timer.Reset(w.timeout)
}

func restartAll(ctx context.Context, morePauses int) {
	for w := watchdogOf(ctx); w != nil; w = w.parent {
		w.restart(morePauses)
	}
}

// Watch returns a context that ends once timeout has passed without Progress.
func Watch(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	w := &watchdog{parent: watchdogOf(ctx), timeout: timeout}
	ctx, cancel := context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(timeout, func() { cancel(fmt.Errorf("%w for %v", ErrStalled, timeout)) })
	return context.WithValue(ctx, watchdogKey{}, w), func() {
		w.restart(1)
		cancel(nil)
	}
}

// Progress restarts the watchdogs of ctx, if it has any.
func Progress(ctx context.Context) { restartAll(ctx, 0) }

// Pause stops the watchdogs of ctx while the work waits for its turn. Whatever holds
// the turn must have a watchdog of its own.
func Pause(ctx context.Context) (resume func()) {
	restartAll(ctx, 1)
	return sync.OnceFunc(func() { restartAll(ctx, -1) })
}

// Explain replaces the error of work that a watchdog has ended, which would only say that
// it was cancelled. It returns other errors, and nil, unchanged.
func Explain(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	if err != nil && errors.Is(cause, ErrStalled) {
		return cause
	}
	return err
}

// Reader reports what is read from r as Progress.
func Reader(ctx context.Context, r io.Reader) io.Reader { return reader{ctx, r} }

type reader struct {
	ctx context.Context
	r   io.Reader
}

func (r reader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	if n > 0 {
		Progress(r.ctx)
	}
	return n, err
}

// Writer reports what is written to w as Progress, also in the course of a large write.
func Writer(ctx context.Context, w io.Writer) io.Writer { return writer{ctx, w} }

type writer struct {
	ctx context.Context
	w   io.Writer
}

func (w writer) Write(p []byte) (written int, _ error) {
	for size := pieceBytes; written < len(p); {
		began := time.Now()
		n, err := w.w.Write(p[written:min(written+size, len(p))])
		written += n
		if err != nil {
			return written, err
		}
		Progress(w.ctx)
		size = min(2*size, maxPieceBytes)
		if time.Since(began) >= fastPiece {
			size = pieceBytes
		}
	}
	return written, nil
}
