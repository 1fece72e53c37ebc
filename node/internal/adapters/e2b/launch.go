package e2b

import (
	"context"
	"net/http"
	"time"

	"holdfast/client"
	"holdfast/node/internal/work/egress"
)

// This file creates a sandbox again if its node fails before it is ready. A workspace would wait
// for that node, but nobody has used this one, so there is nothing to wait for.

const (
	maxLaunches  = 3
	lostNodePoll = 200 * time.Millisecond
)

var errNodeLost = refuse(http.StatusServiceUnavailable, "the sandbox's node has failed or is shutting down: try again")

// launch is the creation of one sandbox.
type launch struct {
	name    string
	headers egress.Headers
	create  func(context.Context) (*client.Workspace, error)

	// Set by begin.
	workspace *client.Workspace // it may not run yet
	err       error
}

// begin creates a launch's workspace.
func (c *call) begin(ctx context.Context, l *launch) {
	ctx, cancel := lingering(ctx)
	defer cancel()
	l.workspace, l.err = c.withHeaders(ctx, l.name, l.headers, func() (*client.Workspace, error) { return l.create(ctx) })
}

// complete is awaitNew for a launch that has begun.
func (c *call) complete(ctx context.Context, l *launch, spec *client.TaskSpec, public bool) (*client.Workspace, error) {
	for launches := 1; l.err == nil; launches++ {
		w, err := c.awaitNew(ctx, l.workspace, spec, public)
		if err != errNodeLost || launches == maxLaunches || ctx.Err() != nil {
			return w, err
		}
		c.begin(ctx, l)
	}
	return nil, l.err
}

func (c *call) onLostNode(sandbox string) bool {
	w, _ := c.host.State.Workspace(c.Caller.Namespace + "/" + sandbox)
	if !w.Assigned() {
		return false
	}
	node, _ := c.host.State.Node(w.Run.Node)
	return node.Lost
}

// whileNodeLives returns a context that ends with errNodeLost if a sandbox's node is lost.
func (c *call) whileNodeLives(ctx context.Context, sandbox string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-time.After(lostNodePoll):
			case <-ctx.Done():
				return
			}
			if c.onLostNode(sandbox) {
				cancel(errNodeLost)
			}
		}
	}()
	return ctx, func() {
		cancel(nil)
		<-done
	}
}
