package node

import (
	"context"
	"net"
	"strings"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/uplink"
	"holdfast/node/internal/monitors/health"
	"holdfast/node/internal/security/hostgroups"
	"holdfast/node/internal/storage/images"
	"holdfast/node/internal/work/ephemeral"
	"holdfast/node/rpc"
	"holdfast/transport"
)

// This file decides what a server accepts from worker-only nodes.

const (
	// methodRoster goes to any server: none -> uplink.Roster.
	methodRoster = "roster"
	// methodCallBack goes to a worker, which then has a Bulk connection to the caller: none -> none.
	methodCallBack = "call_back"
	// maxContacts is the size up to which replicas fill a roster's contacts: they
	// may be promoted before the worker asks again.
	maxContacts = 7
)

// openToWorkers lists the methods that act only for the calling node, and the list of bound host accounts.
func openToWorkers(method string) bool {
	switch method {
	case methodRoster, methodRegister, methodRenew, methodKeyStatus, methodHolder, methodWorker, methodDisk, methodDeleted, images.MethodChunk, health.MethodFailures,
		ephemeral.MethodLeave, methodStoredResults, hostgroups.MethodBindings:
		return true
	}
	return strings.HasPrefix(method, attempt.MethodPrefix)
}

// servePeers serves every method to servers, and those of openToWorkers to workers.
func (n *Node) servePeers(methods *rpc.Server) {
	methods.Handle(methodRoster, n.answerRoster)
	serve := func(ctx context.Context, s *transport.Stream) {
		peer := s.Conn().PeerNodeID()
		methods.ServeStreamIf(ctx, peer, s, func(method string) bool {
			return openToWorkers(method) || !s.Conn().PeerIsWorker()
		})
	}
	for _, class := range []transport.Class{transport.RPC, transport.Bulk} {
		n.mux.HandleStream(class, kindRPC, serve)
		n.mux.AllowWorkers(class, kindRPC)
	}
}

// openServerStream is for calls whose response a worker must not give. Until a
// server has loaded its state, gossip also puts workers into its address book.
func (n *Node) openServerStream(ctx context.Context, id string) (net.Conn, error) {
	conn, err := n.openStream(transport.RPC)(ctx, id)
	if s, ok := conn.(*transport.Stream); err == nil && ok && s.Conn().PeerIsWorker() {
		s.Abort()
		return nil, transport.ErrWorker
	}
	return conn, err
}

func (n *Node) answerRoster(context.Context, string, []byte) (any, error) {
	r := uplink.Roster{From: n.id, Leader: n.group.Leader().ID, Contacts: map[string]string{}, Others: map[string]string{}}
	r.Removed = n.removedServerIDs()
	members := n.group.Members()
	for _, voters := range []bool{true, false} {
		for _, m := range members {
			if m.Voter != voters {
				continue
			}
			r.Servers = append(r.Servers, m.ID)
			if addr, ok := n.resolve(m.ID); ok && (m.Voter || len(r.Contacts) < maxContacts) {
				r.Contacts[m.ID] = addr
			} else if ok {
				r.Others[m.ID] = addr
			}
		}
	}
	r.Contacts[n.id] = n.addr
	return r, nil
}

func (n *Node) serverIDs() (ids []string) {
	for _, v := range n.state.Servers() {
		ids = append(ids, string(v.ID))
	}
	return ids
}

// gossipAllowed keeps removed nodes out of gossip, and nodes that a worker made up.
func (n *Node) gossipAllowed(id string) bool {
	v, known := n.state.Node(fsm.NodeID(id))
	return !v.Removed && (known || !n.state.HasWorkers())
}

// believeGossip reports whether a node's gossiped address may be used. Any member
// can gossip about any other, so with workers in the cluster a server must have
// authenticated there first. Otherwise one worker could cut the servers apart.
func (n *Node) believeGossip(id, addr string) bool {
	if !n.state.HasWorkers() {
		return true
	}
	if id == n.id || n.state.IsWorker(fsm.NodeID(id)) {
		return false // a worker registers its address at every start
	}
	if n.mux.Peek(addr, transport.RPC, id) != nil {
		return true
	}
	// The dial outlives its context, so a later call finds the connection.
	ended, cancel := context.WithCancel(n.ctx)
	cancel()
	_, err := n.mux.Dial(ended, addr, transport.RPC, id)
	return err == nil
}
