package workspacecmd

import (
	"cmp"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/bulkcopy"
)

const (
	// initialLimit applies until the node has told its own.
	initialLimit = 48
	// maxDials bounds the connections that wait at the node, where they count against the namespace's
	// share. It is below initialLimit, so that the real limit is known before that one is reached.
	maxDials = 32
	// slowDial is longer than a workspace usually takes to wake.
	slowDial    = 5 * time.Second
	redialAfter = time.Second
	warnEvery   = time.Minute
)

// forwarder relays the connections of one local port. Those beyond the node's limit wait.
type forwarder struct {
	forwarding
	app    *cli.App
	target portTarget

	open, limit atomic.Int64
	dials       chan struct{} // a semaphore
	changed     chan struct{} // capacity 1: open or limit has changed
	waitWarning rate.Sometimes
}

func newForwarder(a *cli.App, target portTarget, f forwarding) *forwarder {
	w := &forwarder{forwarding: f, app: a, target: target, dials: make(chan struct{}, maxDials), changed: make(chan struct{}, 1)}
	w.waitWarning.Interval = warnEvery
	w.limit.Store(initialLimit)
	return w
}

// serve returns when ctx ends or the listener fails.
func (w *forwarder) serve(ctx context.Context) error {
	var connections sync.WaitGroup
	defer connections.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { w.listener.Close() })
	for {
		local, err := w.listener.Accept()
		if err != nil && ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		admitted := w.awaitTurn(ctx)
		if !admitted {
			local.Close()
			return nil
		}
		w.open.Add(1)
		connections.Go(func() {
			defer w.wake()
			defer w.open.Add(-1)
			if err := w.relay(ctx, local.(*net.TCPConn)); err != nil && ctx.Err() == nil {
				w.app.WarnIfAny(err.Error())
			}
		})
	}
}

func (w *forwarder) wake() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// awaitTurn takes one of w.dials for a connection within the limit. It returns false if ctx has ended.
func (w *forwarder) awaitTurn(ctx context.Context) bool {
	select {
	case w.dials <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	for w.open.Load() >= w.limit.Load() {
		w.warnOfWait("%d connections to port %d of %s are open, the most at one time: further ones wait until one closes", w.limit.Load(), w.Port, cli.Clean(w.target.name))
		select {
		case <-w.changed:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (w *forwarder) warnOfWait(format string, args ...any) {
	w.waitWarning.Do(func() { w.app.Warn(format, args...) })
}

// dial keeps trying while the node has no space, and then gives back its part of w.dials.
func (w *forwarder) dial(ctx context.Context) (*client.PortConn, error) {
	defer func() { <-w.dials }()
	warning := time.AfterFunc(slowDial, func() {
		w.warnOfWait("connections to port %d of %s wait: it is not ready, or it or its namespace has the most connections at one time", w.Port, cli.Clean(w.target.name))
	})
	defer warning.Stop()
	for {
		remote, err := w.target.dial(ctx, w.target.name, w.Port)
		if err == nil {
			w.limit.Store(int64(cmp.Or(remote.Limit(), initialLimit)))
			w.wake()
			return remote, nil
		}
		if !client.HasCode(err, client.CodeOverloaded) {
			return nil, err
		}
		select {
		case <-time.After(redialAfter):
		case <-ctx.Done():
			return nil, err
		}
	}
}

// relay returns only errors of dialing. Later ones reset the local connection.
func (w *forwarder) relay(ctx context.Context, local *net.TCPConn) error {
	defer local.Close()
	remote, err := w.dial(ctx)
	if err != nil {
		return err
	}
	defer remote.Close()
	defer context.AfterFunc(ctx, func() { remote.Close(); local.Close() })()
	go func() {
		_ = bulkcopy.Copy(remote, local) // the other direction reports a broken connection
		_ = remote.CloseWrite()
	}()
	if err := bulkcopy.Copy(local, remote); err != nil {
		_ = local.SetLinger(0) // so that a cut response does not look complete
		return nil
	}
	_ = local.CloseWrite() // the client may be gone
	<-remote.Done()
	return nil
}
