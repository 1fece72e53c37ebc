package node

import (
	"context"

	"holdfast/fsm"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/parts/datadir"
	"holdfast/node/internal/parts/enrol"
	"holdfast/node/internal/work/ephemeral"
	"holdfast/sandbox"
)

// This file is a node's own part when one worker replaces another on its host. Package ephemeral has the leader's.

// methodUserIDs goes from a server to a node that is about to get a successor: none -> sandbox.IDRange.
const methodUserIDs = "succession.user_ids"

// methodNamespaces does too: none -> []string, those that the node admits.
const methodNamespaces = "succession.namespaces"

func (n *Node) serveSuccession(methods *rpc.Server) {
	methods.Handle(methodNamespaces, func(context.Context, string, []byte) (any, error) { return n.offer.Load().Config.Namespaces, nil })
	methods.Handle(methodUserIDs, func(context.Context, string, []byte) (any, error) { return n.sandboxes.UserIDs(), nil })
	if n.workerOnly() {
		methods.Handle(ephemeral.MethodRetire, n.answerRetire)
	}
}

func (n *Node) answerRetire(_ context.Context, _ string, body []byte) (any, error) {
	var req ephemeral.Retirement
	if err := rpc.Decode(body, &req); err != nil {
		return nil, rpc.Errorf(rpc.CodeInvalid, "%v", err)
	}
	left := ephemeral.Leftovers{KeptDirectories: n.outputs.KeptDirectories()}
	if req.Leave && left.KeptDirectories == 0 && !n.folder.WasReplaced() {
		return left, datadir.WritePrivate(n.folder.ReplacedMark(), nil)
	}
	return left, nil
}

// askPredecessor asks a node for what its successor must know. An empty ID has nothing.
func (n *Node) askPredecessor(ctx context.Context, id fsm.NodeID) (p enrol.Predecessor, _ error) {
	if id == "" {
		return p, nil
	}
	if string(id) == n.id {
		return enrol.Predecessor{UserIDs: new(n.sandboxes.UserIDs()), Namespaces: n.offer.Load().Config.Namespaces}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, registerPatience)
	defer cancel()
	p.UserIDs = new(sandbox.IDRange)
	if err := n.peers.RPC.Call(ctx, string(id), methodUserIDs, nil, p.UserIDs); err != nil {
		return p, err
	}
	err := n.peers.RPC.Call(ctx, string(id), methodNamespaces, nil, &p.Namespaces)
	return p, err
}
