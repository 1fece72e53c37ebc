package links

import (
	"context"
	"errors"
	"io"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/rpc"
)

// ErrGangNotReady means that the other node has not admitted a gang's link. It may yet do so.
var ErrGangNotReady = errors.New("the gang is not ready on that node")

// GangLink is a link between two nodes of a gang. It may have one reader and one writer at a time.
// Close never blocks.
type GangLink struct {
	io.ReadWriteCloser
	Relayed bool // it goes through a server
}

// GangPeer is another node of a gang.
type GangPeer struct {
	Gang       attempt.Ref // of member 0
	Namespace  string
	Node, Addr string
}

// DialGang opens a link, through a server if it has to and may. ctx bounds only the dialing.
func (s *Service) DialGang(ctx context.Context, peer GangPeer, mayRelay bool) (GangLink, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*handshakeTimeout) // for each path, and the opening
	defer cancel()
	relay := relayRequest{Gang: peer.Gang, Ends: ends{UserNode: s.host.NodeID, TargetNode: peer.Node}}
	l, err := s.openLink(ctx, destination{node: peer.Node, addr: peer.Addr, namespace: peer.Namespace, relay: relay, directOnly: !mayRelay})
	if err != nil {
		return GangLink{}, err
	}
	response, err := requestOpening(ctx, l, opening{Gang: peer.Gang})
	if response.Refusal != "" {
		err = ErrGangNotReady
	}
	if err != nil {
		l.Close()
		return GangLink{}, err
	}
	return GangLink{l, l.isRelayed()}, nil
}

// serveGang is the other end of DialGang.
func (s *Service) serveGang(l *link, gang attempt.Ref, peer string) {
	var serve func(GangLink)
	if s.AdmitGang != nil {
		serve = s.AdmitGang(gang, peer)
	}
	if serve == nil {
		_ = rpc.WriteFrame(l, reply{Refusal: client.DeniedServiceNotStarted}) // the other node dials again either way
		return
	}
	if err := rpc.WriteFrame(l, reply{}); err == nil {
		serve(GangLink{l, l.isRelayed()})
	}
}

// gangSpans reports whether a gang's attempt has members on both nodes, and any that has yet to end.
// One that has ended may still have data to deliver.
func gangSpans(state *fsm.State, gang attempt.Ref, nodes ends) (namespace string, spans bool) {
	run, found := fsm.FindGangRun(state, gang.Task)
	if !found || run.Attempt != gang.Attempt {
		return "", false
	}
	var hasUser, hasTarget bool
	for _, member := range run.Members {
		hasUser = hasUser || string(member.Node) == nodes.UserNode
		hasTarget = hasTarget || string(member.Node) == nodes.TargetNode
	}
	task := RunningMember(state, run)
	if task == nil || !hasUser || !hasTarget {
		return "", false
	}
	return task.Namespace(), true
}

// RunningMember returns, without its spec, some member of a gang's latest attempt that runs or is stopping, or nil.
func RunningMember(state *fsm.State, run fsm.GangRun) *attempt.Task {
	for _, member := range run.Members {
		view, exists := state.Task(member.Task)
		if task := (&attempt.Task{TaskView: view}); exists && task.IsCurrent(state) {
			return task
		}
	}
	return nil
}
