package links

import (
	"context"
	"errors"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/security/identity"
	"holdfast/node/internal/work/taskspec"
)

// use names one service of one attempt.
type use struct {
	User attempt.Ref `cbor:"1,keyasint"`
	Name string      `cbor:"2,keyasint"`
	Port uint16      `cbor:"3,keyasint"`
}

// ends are the two that a use may join.
type ends struct {
	UserNode   string      `cbor:"1,keyasint,omitempty"`
	TargetNode string      `cbor:"2,keyasint,omitempty"`
	Target     attempt.Ref `cbor:"3,keyasint,omitzero"`
}

// verdict is what a server says about a use.
type verdict struct {
	Refusal string `cbor:"1,keyasint,omitempty"` // one of client's reasons for a denial, or ""
	Ends    ends   `cbor:"2,keyasint,omitzero"`
	Addr    string `cbor:"3,keyasint,omitempty"` // of the target's node

	Pending bool `cbor:"4,keyasint,omitempty"` // the refused target may yet start
	Stopped bool `cbor:"5,keyasint,omitempty"` // it is a workspace that needs a wake for that
}

var (
	withdrawn = verdict{Refusal: client.DeniedServiceRight}
	ended     = verdict{Refusal: client.DeniedServiceEnded}
	pending   = verdict{Refusal: client.DeniedServiceNotStarted, Pending: true}
	stopped   = verdict{Refusal: client.DeniedServiceNotStarted, Pending: true, Stopped: true}
)

// askVerdict is for both ends. A cancelled attempt may use its grace to finish a transaction.
var askVerdict = attempt.DefineMethod("links.verdict", serveVerdict).WhileStopping()

func serveVerdict(ctx context.Context, h *feature.Host, caller *attempt.Task, u use) (verdict, error) {
	// A server handles its own attempts' calls with its replica, which may be behind.
	if err := h.Barrier(ctx); err != nil {
		return verdict{}, rpc.Errorf(rpc.CodeUnavailable, "%v", err)
	}
	v := decide(h, u)
	own := attempt.Ref{Task: caller.ID, Attempt: caller.Attempt}
	if own != u.User && own != v.Ends.Target {
		// It learns nothing of another's target, and the user gets its own verdict at its next try.
		return pending, nil
	}
	return v, nil
}

// askerFor returns how one of the two attempts of a use gets its verdict.
func askerFor(a *attempt.Attempt, u use) asker {
	return func(ctx context.Context) (verdict, error) {
		v, err := askVerdict.Try(ctx, a, 0, u)
		if refusal, ok := errors.AsType[*rpc.Error](err); ok && refusal.Code == rpc.CodeForbidden {
			return ended, nil // the attempt itself has
		}
		return v, err
	}
}

// findService returns the user of a use, if that is current, and the service in its spec.
func findService(state *fsm.State, u use) (*attempt.Task, fsm.Service, bool) {
	view, exists := state.Task(u.User.Task)
	user := &attempt.Task{TaskView: view}
	if !exists || view.Attempt != u.User.Attempt || !user.IsCurrent(state) {
		return nil, fsm.Service{}, false
	}
	if err := fsm.Unmarshal(view.SpecBytes, &user.Spec); err != nil {
		return nil, fsm.Service{}, false
	}
	at := slices.IndexFunc(user.Spec.Services, func(s fsm.Service) bool { return s.Name == u.Name && s.Port == u.Port })
	if at < 0 {
		return nil, fsm.Service{}, false
	}
	return user, user.Spec.Services[at], true
}

// decide judges a use by this server's replica.
func decide(h *feature.Host, u use) verdict {
	user, service, found := findService(h.State, u)
	if !found {
		return withdrawn
	}
	target, refusal := findTarget(h, user, service)
	if target == nil {
		return refusal
	}
	node, _ := h.State.Node(target.Node) // without an address, the link goes through a server
	return verdict{Addr: node.Addr, Ends: ends{
		UserNode: string(user.Node), TargetNode: string(target.Node), Target: attempt.Ref{Task: target.ID, Attempt: target.Attempt},
	}}
}

// findTarget returns the running task behind a service, or nil and the refusal.
func findTarget(h *feature.Host, user *attempt.Task, service fsm.Service) (*fsm.TaskView, verdict) {
	if service.Step {
		serving, err := h.State.ServingAttempt(user.ID, service.Target)
		if err != nil {
			return nil, ended
		}
		return findAttempt(h.State, attempt.Ref{Task: serving.Task, Attempt: serving.Attempt})
	}
	owner, lost := identity.Owner(h.Pipeline, user.Owner, user.Namespace())
	if lost != nil {
		return nil, withdrawn
	}
	specs := taskspec.Admitter{Host: h, Grants: h.Grants}
	err := specs.CheckService(owner, user.Namespace(), service)
	if errors.Is(err, taskspec.ErrTargetGone) {
		return nil, ended
	}
	if err != nil {
		return nil, withdrawn
	}
	if service.Task != 0 {
		return findAttempt(h.State, attempt.Ref{Task: service.Task, Attempt: service.Attempt})
	}
	w, exists := findWorkspace(h.State, user, service)
	switch {
	case !exists:
		return nil, ended
	case w.Ended():
		return nil, stopped
	case !w.Assigned():
		return nil, pending
	}
	return w.Run, verdict{}
}

func findWorkspace(state *fsm.State, user *attempt.Task, service fsm.Service) (fsm.WorkspaceRecord, bool) {
	w, exists := state.Workspace(user.Namespace() + "/" + service.Target)
	return w, exists && w.Original().CreatedAt == service.CreatedAt
}

// findAttempt is findTarget for one attempt of a task.
func findAttempt(state *fsm.State, ref attempt.Ref) (*fsm.TaskView, verdict) {
	view, exists := state.Task(ref.Task)
	switch {
	case !exists:
		return nil, ended
	case view.State == fsm.Queued && view.Attempt < ref.Attempt:
		return nil, pending
	case view.Attempt != ref.Attempt || !(&attempt.Task{TaskView: view}).IsCurrent(state):
		return nil, ended
	}
	return view, verdict{}
}

// askWake starts the workspace behind a service, if the verdict is that it has stopped.
var askWake = attempt.DefineMethod("links.wake", serveWake)

func serveWake(ctx context.Context, h *feature.Host, caller *attempt.Task, u use) (struct{}, error) {
	u.User = attempt.Ref{Task: caller.ID, Attempt: caller.Attempt}
	v, err := serveVerdict(ctx, h, caller, u)
	if err != nil || !v.Stopped {
		return struct{}{}, err
	}
	waker := Feature.Of(h).waker.Load()
	if waker == nil {
		return struct{}{}, rpc.Errorf(rpc.CodeUnavailable, "the server is starting")
	}
	_, service, _ := findService(h.State, u) // without one, there is no workspace either
	w, exists := findWorkspace(h.State, caller, service)
	owner, lost := identity.Owner(h.Pipeline, caller.Owner, caller.Namespace())
	if !exists || !w.Ended() || lost != nil {
		return struct{}{}, nil // the next verdict says what has changed
	}
	return struct{}{}, (*waker).WakeService(ctx, owner, w.Workspace)
}
