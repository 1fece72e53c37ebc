package attempt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/feature"
	"holdfast/node/rpc"
	"holdfast/node/worker"
)

// MethodPrefix starts the name of every RPC method that is guarded by Authorize.
const MethodPrefix = "attempt."

const (
	callTimeout = 30 * time.Second // outlasts a failover
	tryTimeout  = 5 * time.Second  // then the leader is looked up again

	// The pause between tries is a tenth of the time so far, within these bounds: short
	// for a failover, but a long outage must not have every worker resend its chunks at full speed.
	minRetryPause = 50 * time.Millisecond
	maxRetryPause = 2 * time.Second
)

// Ref names an attempt in a request.
type Ref struct {
	Task    fsm.TaskID `cbor:"1,keyasint"`
	Attempt uint32     `cbor:"2,keyasint"`
}

// Ref returns the attempt's name.
func (a *Attempt) Ref() Ref { return Ref{a.Key.Task, a.Key.Attempt} }

// Task is a running task according to the server. Handlers decide what a worker
// may have from this, never from the request.
type Task struct {
	*fsm.TaskView
	Spec fsm.Spec
}

// Namespace returns the name of the task's namespace.
func (t *Task) Namespace() string { return fsm.NamespaceName(t.Shape.Namespace) }

func runningOn(state *fsm.State, node string, ref Ref, orStopping bool) *fsm.TaskView {
	v, ok := state.Task(ref.Task)
	if !ok || v.State != fsm.Running && !(orStopping && state.Stopping(ref.Task)) || v.Attempt != ref.Attempt || string(v.Node) != node {
		return nil
	}
	return v
}

// Authorize returns the task if peer currently runs the attempt, and an
// *rpc.Error otherwise. Streaming methods call it themselves.
func Authorize(ctx context.Context, h *feature.Host, peer string, ref Ref) (*Task, error) {
	return authorize(ctx, h, peer, ref, false)
}

func authorize(ctx context.Context, h *feature.Host, peer string, ref Ref, orStopping bool) (*Task, error) {
	view := runningOn(h.State, peer, ref, orStopping)
	// A follower may be cut off, and must not vouch for a peer from old state.
	if view == nil || peer != h.NodeID && h.LeaderID() != h.NodeID {
		if err := h.Barrier(ctx); err != nil {
			return nil, rpc.Errorf(rpc.CodeUnavailable, "%v", err)
		}
		if view = runningOn(h.State, peer, ref, orStopping); view == nil {
			return nil, rpc.Errorf(rpc.CodeForbidden, "node %s is not running attempt %d of task %s", peer, ref.Attempt, ref.Task)
		}
	}
	task := &Task{TaskView: view}
	if err := fsm.Unmarshal(view.SpecBytes, &task.Spec); err != nil {
		return nil, rpc.Errorf(rpc.CodeInternal, "decode the spec of task %s: %v", ref.Task, err)
	}
	return task, nil
}

// Handler serves a Method on a server, and may be called more than once for a
// request. An *rpc.Error with CodeInvalid reaches the caller as a
// *worker.SpecError, one with CodeForbidden is final, and other errors are retried.
type Handler[Req, Resp any] func(ctx context.Context, h *feature.Host, task *Task, req Req) (Resp, error)

// Method is a call from an attempt's worker to a server.
type Method[Req, Resp any] struct {
	name     string
	handle   Handler[Req, Resp]
	bulk     time.Duration
	stopping bool
}

// Bulk makes the method use the connection for large transfers, and allows each
// try the given time. Call it where the method is defined.
func (m *Method[Req, Resp]) Bulk(timeout time.Duration) *Method[Req, Resp] {
	m.bulk = timeout
	return m
}

// WhileStopping also allows the call from a cancelled attempt that has yet to report
// its end. Call it where the method is defined.
func (m *Method[Req, Resp]) WhileStopping() *Method[Req, Resp] {
	m.stopping = true
	return m
}

type request[Req any] struct {
	Ref  Ref `cbor:"1,keyasint"`
	Body Req `cbor:"2,keyasint"`
}

var methods []func(*feature.Host)

// Methods serves every method of the hooks.
var Methods = feature.Define(func(h *feature.Host) (struct{}, error) {
	for _, handle := range methods {
		handle(h)
	}
	return struct{}{}, nil
})

// DefineMethod registers a method. Call it in a package-level variable declaration.
func DefineMethod[Req, Resp any](name string, handle Handler[Req, Resp]) *Method[Req, Resp] {
	m := &Method[Req, Resp]{name: MethodPrefix + name, handle: handle}
	methods = append(methods, func(h *feature.Host) {
		h.RPC.Handle(m.name, func(ctx context.Context, peer string, body []byte) (any, error) {
			var req request[Req]
			if err := rpc.Decode(body, &req); err != nil {
				return nil, rpc.Errorf(rpc.CodeInvalid, "decode %s: %v", m.name, err)
			}
			return m.serve(ctx, h, peer, req)
		})
	})
	return m
}

func (m *Method[Req, Resp]) serve(ctx context.Context, h *feature.Host, peer string, req request[Req]) (resp Resp, err error) {
	task, err := authorize(ctx, h, peer, req.Ref, m.stopping)
	if err != nil {
		return resp, err
	}
	return m.handle(ctx, h, task, req.Body)
}

// Call runs the handler on this node if its replica has the assignment, and on
// the leader otherwise. Either way the handler sees every write that preceded the
// assignment. Call retries across a failover.
func (m *Method[Req, Resp]) Call(ctx context.Context, a *Attempt, req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout+m.bulk)
	defer cancel()
	began := time.Now()
	for {
		resp, err := m.try(ctx, a.Host, request[Req]{a.Ref(), req})
		refusal, refused := errors.AsType[*rpc.Error](err)
		switch {
		case err == nil, refused && refusal.Code == rpc.CodeForbidden:
			return resp, err
		case refused && refusal.Code == rpc.CodeInvalid:
			return resp, &worker.SpecError{Err: err}
		}
		select {
		case <-time.After(min(max(time.Since(began)/10, minRetryPause), maxRetryPause)):
		case <-ctx.Done():
			return resp, fmt.Errorf("call %s: %w", m.name, err)
		}
	}
}

func (m *Method[Req, Resp]) try(ctx context.Context, h *feature.Host, req request[Req]) (resp Resp, err error) {
	ctx, cancel := context.WithTimeout(ctx, max(tryTimeout, m.bulk))
	defer cancel()
	leader := h.LeaderID()
	if h.State != nil && (leader == h.NodeID || runningOn(h.State, h.NodeID, req.Ref, m.stopping) != nil) {
		return m.serve(ctx, h, h.NodeID, req)
	}
	if leader == "" {
		return resp, errors.New("no leader is known")
	}
	peers := h.Peers
	if m.bulk > 0 {
		peers = h.Bulk
	}
	err = peers.Call(ctx, leader, m.name, req, &resp)
	return resp, err
}
