package attempt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/transfer"
)

// MethodPrefix starts the name of every RPC method that is guarded by Authorize.
const MethodPrefix = "attempt."

const (
	callTimeout = 30 * time.Second // of failures in a row; outlasts a failover
	tryTimeout  = 5 * time.Second  // then the leader is looked up again
	// longTry is the most that a failed try counts for. The rest of its time was progress.
	longTry = 15 * time.Second

	showFailureAfter = 2 * time.Second // outlasts a failover
)

// callPace is quick for a failover, but a long outage must not have every worker resend its chunks at full speed.
var callPace = poll.Pace{Min: 50 * time.Millisecond, Max: 2 * time.Second}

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

// IsCurrent reports whether the attempt still runs, or is stopping.
func (t *Task) IsCurrent(state *fsm.State) bool {
	return runningOn(state, string(t.Node), Ref{t.ID, t.Attempt}, whileStopping) != nil
}

// lifetime says until when an attempt may call a method.
type lifetime int

const (
	whileRunning lifetime = iota
	whileStopping
	whileLatest
)

func runningOn(state *fsm.State, node string, ref Ref, until lifetime) *fsm.TaskView {
	v, ok := state.Task(ref.Task)
	v = v.Assigned()
	if !ok || v.Attempt != ref.Attempt || string(v.Node) != node {
		return nil
	}
	if v.State == fsm.Running || until == whileLatest || until == whileStopping && state.Stopping(ref.Task) {
		return v
	}
	return nil
}

// Authorize returns the task if peer currently runs the attempt, and an
// *rpc.Error otherwise. Streaming methods call it themselves.
func Authorize(ctx context.Context, h *feature.Host, peer string, ref Ref) (*Task, error) {
	return authorize(ctx, h, peer, ref, whileRunning)
}

func authorize(ctx context.Context, h *feature.Host, peer string, ref Ref, until lifetime) (*Task, error) {
	view := runningOn(h.State, peer, ref, until)
	// A follower may be cut off, and must not vouch for a peer from old state.
	if view == nil || peer != h.NodeID && h.LeaderID() != h.NodeID {
		if err := h.Barrier(ctx); err != nil {
			return nil, rpc.Errorf(rpc.CodeUnavailable, "%v", err)
		}
		if view = runningOn(h.State, peer, ref, until); view == nil {
			return nil, rpc.Errorf(rpc.CodeForbidden, "node %s is not running attempt %d of task %s", peer, ref.Attempt, ref.Task)
		}
	}
	return decodeTask(view)
}

// Sibling returns the task of an attempt that runs on the same node and in the same step as t, or nil.
func (t *Task) Sibling(state *fsm.State, ref Ref) *fsm.TaskView {
	view := runningOn(state, string(t.Node), ref, whileRunning)
	if view == nil || view.Shape.Step != t.Shape.Step || view.Shape.Namespace != t.Shape.Namespace {
		return nil
	}
	return view
}

func decodeTask(view *fsm.TaskView) (*Task, error) {
	task := &Task{TaskView: view}
	if err := fsm.Unmarshal(view.SpecBytes, &task.Spec); err != nil {
		return nil, rpc.Errorf(rpc.CodeInternal, "decode the spec of task %s: %v", view.ID, err)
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
	until    lifetime
	onLeader bool
}

// OnLeader keeps a follower from handling its own attempts' calls, for a handler that
// remembers something in memory. Call it where the method is defined.
func (m *Method[Req, Resp]) OnLeader() *Method[Req, Resp] {
	m.onLeader = true
	return m
}

// Bulk makes the method's calls transfers, which may be large and take as long as they make
// progress. A call is also retried for the given time longer, which is how long a handler
// may go without progress. Call it where the method is defined.
func (m *Method[Req, Resp]) Bulk(timeout time.Duration) *Method[Req, Resp] {
	m.bulk = timeout
	return m
}

// WhileStopping also allows the call from a cancelled attempt that has yet to report
// its end. Call it where the method is defined.
func (m *Method[Req, Resp]) WhileStopping() *Method[Req, Resp] {
	m.until = whileStopping
	return m
}

// AfterEnd also allows the call from an attempt that has ended, until its task has
// another. It is for a method that only records something. Call it where the method is defined.
func (m *Method[Req, Resp]) AfterEnd() *Method[Req, Resp] {
	m.until = whileLatest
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
	task, err := authorize(ctx, h, peer, req.Ref, m.until)
	if err != nil {
		return resp, err
	}
	return m.handle(ctx, h, task, req.Body)
}

// Call runs the handler on this node if its replica has the assignment, and on
// the leader otherwise. Either way the handler sees every write that preceded the
// assignment. Call retries across a failover.
func (m *Method[Req, Resp]) Call(ctx context.Context, a *Attempt, req Req) (Resp, error) {
	return m.Move(ctx, a, 0, req)
}

// Turn waits until the attempt may move a chunk of the given size.
func (a *Attempt) Turn(ctx context.Context, line transfer.Line, bytes int64) (release func(), err error) {
	return a.Host.Transfers.Turn(ctx, line, a.load(bytes))
}

func (a *Attempt) load(bytes int64) rpc.Load {
	return rpc.Load{Namespace: fsm.NamespaceName(a.Spec.Shape.Namespace), Bytes: bytes}
}

// Move is Call for a Bulk method that carries a chunk of the given size, which has its
// Turn. Any server may handle a large one. A hook gets an *Outage while the servers
// cannot get at stored content.
func (m *Method[Req, Resp]) Move(ctx context.Context, a *Attempt, bytes int64, req Req) (Resp, error) {
	defer stall.Pause(ctx)() // each try ends by itself
	storage := a.Depend(client.WaitStorage, "")
	hide := func() {}
	defer func() { hide() }()
	var blockedFor time.Duration // of failing, up to the latest response that reported an outage
	for failing := time.Duration(0); ; {
		began := time.Now()
		resp, err := m.Try(ctx, a, bytes, req)
		refusal, refused := errors.AsType[*rpc.Error](err)
		switch {
		case err == nil && bytes > 0:
			storage.Progress()
			return resp, nil
		case err == nil, refused && refusal.Code == rpc.CodeForbidden:
			return resp, err
		case refused && (refusal.Code == rpc.CodeInvalid || refusal.Code == rpc.CodeNoSpace):
			return resp, &worker.SpecError{Err: err}
		}
		failing += min(time.Since(began), longTry)
		blocked := refused && refusal.Code == rpc.CodeUnavailable && a.preparing.Load()
		// A call that is not Bulk may be recording something, so it gets all of its time.
		mayGiveUp := m.bulk > 0 || failing >= callTimeout
		switch {
		case blocked && mayGiveUp && storage.Overdue(0):
			return resp, storage.GiveUp("it waits for stored files: " + err.Error())
		case blocked:
			blockedFor = failing
		case failing-blockedFor >= callTimeout+m.bulk:
			return resp, fmt.Errorf("call %s: %w", m.name, err)
		}
		failing += callPace.After(failing)
		if failing > showFailureAfter {
			hide()
			hide = a.showFailure(err, blocked)
			a.UploadFails()
		}
		if ended := callPace.Sleep(ctx, failing); ended != nil {
			return resp, fmt.Errorf("call %s: %w", m.name, err)
		}
	}
}

// showFailure adds the cause to the status of an attempt that says what it waits for.
func (a *Attempt) showFailure(err error, blocked bool) (hide func()) {
	return a.Show(func(status *Status) {
		if status.Waiting == "" || status.retrying {
			return
		}
		status.retrying = true
		status.Waiting += "; retrying after: " + err.Error()
		if blocked {
			status.Code, status.Subject = client.WaitStorage, ""
		}
	})
}

// Try is Move without retries, for a caller that has another way.
func (m *Method[Req, Resp]) Try(ctx context.Context, a *Attempt, bytes int64, body Req) (resp Resp, err error) {
	req := request[Req]{a.Ref(), body}
	ctx, cancel := stall.Watch(ctx, max(tryTimeout, m.bulk))
	defer cancel()
	h := a.Host
	leader := h.LeaderID()
	switch {
	case h.State != nil && (leader == h.NodeID || !m.onLeader && runningOn(h.State, h.NodeID, req.Ref, m.until) != nil):
		resp, err = m.serve(ctx, h, h.NodeID, req)
	case leader == "":
		err = errors.New("no leader is known")
	case m.bulk == 0:
		err = h.Peers.Call(ctx, leader, m.name, req, &resp)
	default:
		call := transfer.Call{Transfer: rpc.Transfer{Method: m.name, Request: req, Response: &resp}, Servers: []string{leader}}
		if bytes > 0 {
			call.Load = a.load(bytes)
		}
		if bytes > transfer.SmallBytes && h.WorkerOnly() { // a follower's detour to the leader then costs little
			call.Servers = h.Servers()
		}
		err = h.Transfers.Call(ctx, h.Bulk, call)
	}
	return resp, stall.Explain(ctx, err)
}
