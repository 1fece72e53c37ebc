package ephemeral

import (
	"context"
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/work/workspace"
)

// This file tells an operator what keeps a worker from its idle exit.

// MethodIdleExit goes from a server to an ephemeral worker: none -> IdleExit.
const MethodIdleExit = "ephemeral.idle_exit"

// askTimeout is what a silent worker adds to a request for its node.
const askTimeout = time.Second

// IdleExit is what only the worker knows about its idle exit.
type IdleExit struct {
	After   time.Duration `cbor:"1,keyasint,omitempty"` // 0 for never
	Failure string        `cbor:"2,keyasint,omitempty"` // of its last try to leave, unless it has had work since
}

// Leaving is an idle worker's try to leave the cluster.
var Leaving = outcome.Define(outcome.Activity{
	Code:    "worker_cannot_leave",
	Summary: "An ephemeral worker is idle but cannot leave the cluster, so its machine keeps running: {nodes}.",
	Next:    "'holdfast nodes get {node}' says what it waits for. It leaves by itself once that is fixed.",
	After:   time.Minute, // outlasts an election, or a workspace's last save
})

// ExitWaitsFor returns what keeps a retiring or a live ephemeral worker in the cluster, or nil for any other
// node. Errors are left out unless withCause is set.
func (s *Service) ExitWaitsFor(ctx context.Context, worker fsm.NodeView, withCause bool) *client.WaitReason {
	if worker.Retiring {
		return s.retirementWaitsFor(ctx, worker, withCause)
	}
	if !worker.Ephemeral || worker.Removed || !alive(worker) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	exit := new(IdleExit)
	if err := s.host.Peers.Call(ctx, string(worker.ID), MethodIdleExit, nil, exit); err != nil {
		exit = nil // the state has the usual reasons
	}
	return exitWaitsFor(worker, workspace.UnsavedOnNode(s.host.State, worker.ID), exit, withCause)
}

// exitWaitsFor takes a nil exit for a worker that did not respond, or whose release is too old.
func exitWaitsFor(worker fsm.NodeView, unsaved []client.UnsavedWorkspace, exit *IdleExit, withCause bool) *client.WaitReason {
	reason := func(code, format string, args ...any) *client.WaitReason {
		return attempt.WaitReason(code, "", fmt.Sprintf(format, args...)) // bounds the worker's text
	}
	switch {
	case exit != nil && exit.After == 0:
		return reason(client.WaitOther, "its idle_exit is not set")
	case worker.Running > 0:
		return reason(client.WaitNeeds, "it runs %d task(s) or workspace(s)", worker.Running)
	case worker.Superseded > 0:
		return reason(client.WaitStopping, "%d attempt(s) are still stopping", worker.Superseded)
	case len(unsaved) > 0:
		return reason(client.WaitUnsaved, "%s", client.DescribeUnsaved(unsaved))
	case exit == nil:
		return nil
	case exit.Failure != "" && withCause:
		return reason(client.WaitRetry, "it could not leave: %s", exit.Failure)
	case exit.Failure != "":
		return reason(client.WaitRetry, "it could not leave; an operator can see why")
	}
	return reason(client.WaitOther, "it has not been idle for %v yet", exit.After)
}
