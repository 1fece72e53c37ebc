package node

import (
	"context"

	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/sessions"
	"holdfast/sandbox"
)

// RunIfAgent does not return if this process is the agent inside a gVisor sandbox. A program
// whose nodes are to use that runtime calls it first, like sandbox.RunIfChild.
func RunIfAgent() { sessions.RunIfAgent() }

// tryGVisor starts a sandbox on gVisor, if that is installed. The node's abilities then say so.
func (n *Node) tryGVisor() {
	ctx, cancel := context.WithTimeout(n.ctx, proofPatience)
	defer cancel()
	if a := n.gvisor.Try(ctx, n.cfg.Data); !a.Available && a.Need != sandbox.NeedNote && n.ctx.Err() == nil {
		n.log.Warn("this node gets no work for gVisor, which does not start here", "reason", a.Detail, "remedy", a.Remedy)
	}
}

// startSandbox is the only place that chooses a runtime. The sandbox ends with ctx.
func (e executor) startSandbox(ctx context.Context, a *attempt.Attempt) (sandbox.Instance, error) {
	if a.Spec.Runtime != fsm.RuntimeGVisor {
		return e.runtime.Start(ctx, a.Sandbox, a.Streams)
	}
	if a.Memory != nil {
		guest, err := e.gvisor.Restore(ctx, a.Sandbox, a.Streams, a.Memory.Dir)
		if err == nil || ctx.Err() != nil {
			return guest, err
		}
		if err := a.Memory.Failed(ctx, err); err != nil {
			return nil, err
		}
	}
	return e.gvisor.Start(ctx, a.Sandbox, a.Streams)
}
