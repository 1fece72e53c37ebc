package node

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"holdfast/fsm"
	"holdfast/transport"
)

// peerRhythm is how often the set of peers that this node keeps in touch with
// is brought up to date.
const peerRhythm = time.Second

// keepPeers keeps connections to every member warm, so that a new leader does
// not begin with a handshake, and notes addresses for the next start.
func (n *Node) keepPeers() {
	tick := time.NewTicker(peerRhythm)
	defer tick.Stop()
	for round := 0; ; round++ {
		if n.group.Leader().Self && n.state.HasWorkers() {
			n.callLostWorkers(round)
		}
		if isName(n.addr) && n.state.HasWorkers() {
			n.callUnconnectedWorkers(round)
		}
		if n.group.Leader().ID == "" || n.missesMembers() {
			n.discover(n.ctx)
		}
		if n.group.Leader().ID == "" && n.refusedByMajority(n.ctx) {
			n.fail(fmt.Errorf("%w: most of the other members refuse its certificate", ErrRemoved))
			return
		}
		var peers []transport.Peer
		for _, m := range n.group.Members() {
			if m.ID == n.id {
				continue
			}
			addr := firstAddr(&m)
			if a, ok := n.resolve(m.ID); ok {
				addr = a
			}
			if addr == "" {
				continue // gossip or the state will tell
			}
			n.note(m.ID, addr)
			peers = append(peers, transport.Peer{NodeID: m.ID, Addr: addr, Classes: []transport.Class{transport.Raft, transport.RPC}})
		}
		n.mux.Warm(peers)
		select {
		case <-tick.C:
		case <-n.ctx.Done():
			return
		}
	}
}

// callableLevel is the feature level from which a worker-only node serves the
// connections that it dials.
const callableLevel = 3

// connect returns a connection to a node. For a worker-only node, which may be
// behind NAT, that is one that it has opened, if it can.
func (n *Node) connect(ctx context.Context, class transport.Class, id string) (*transport.Conn, error) {
	if conn := n.fromWorker(ctx, class, id); conn != nil {
		return conn, nil
	}
	addr, ok := n.resolve(id)
	if !ok {
		return nil, fmt.Errorf("no address is known for node %s", id)
	}
	conn, err := n.mux.Dial(ctx, addr, class, id)
	if err != nil {
		if late := n.fromWorker(ctx, class, id); late != nil {
			return late, nil
		}
	}
	return conn, err
}

// fromWorker returns a connection that a worker has opened, or nil. It asks for one of
// class Bulk when it is needed: a spare from every worker would double the handshakes
// and keep-alives of a fleet.
func (n *Node) fromWorker(ctx context.Context, class transport.Class, id string) *transport.Conn {
	if v, _ := n.state.Node(fsm.NodeID(id)); v.FeatureLevel < callableLevel {
		return nil
	}
	if class == transport.Bulk && n.mux.FromWorker(id, class) == nil && n.mux.FromWorker(id, transport.RPC) != nil {
		ctx, cancel := context.WithTimeout(ctx, registerPatience)
		defer cancel()
		_ = n.rpc.Call(ctx, id, methodCallBack, nil, nil) // without a connection, the caller dials
	}
	return n.mux.FromWorker(id, class)
}

const (
	// lostWorkersPerRound leaves most of the mux's dials to live nodes.
	lostWorkersPerRound = 8
	// lostWorkerCall outlasts two of a worker's searches for the leader.
	lostWorkerCall = 5 * time.Second
)

// callLostWorkers dials lost worker-only nodes in turn. One that was stopped while
// all servers were replaced learns from this where the cluster is.
func (n *Node) callLostWorkers(round int) {
	var lost []transport.Peer
	for _, v := range n.state.Nodes() {
		if v.Lost && !v.Removed && v.FeatureLevel >= callableLevel && n.state.IsWorker(v.ID) {
			lost = append(lost, transport.Peer{NodeID: string(v.ID), Addr: v.Addr})
		}
	}
	for i := range min(len(lost), lostWorkersPerRound) {
		w := lost[(round*lostWorkersPerRound+i)%len(lost)]
		n.work.Go(func() {
			conn, err := n.mux.Dial(n.ctx, w.Addr, transport.RPC, w.NodeID)
			if err != nil {
				return
			}
			select {
			case <-time.After(lostWorkerCall):
			case <-n.ctx.Done():
			}
			_ = conn.Close() // a worker that is back has its own
		})
	}
}

// unconnectedWorkersPerRound reaches some hundred workers in the time that a new leader gives them.
const unconnectedWorkersPerRound = 32

// callUnconnectedWorkers dials the live workers that have no connection to this server. After a
// restart at a new IP address, their DNS caches may give them the old one for longer than their
// tasks can wait. The call shows them the new one: see transport.Mux.Dial.
func (n *Node) callUnconnectedWorkers(round int) {
	unconnected := slices.DeleteFunc(n.state.Nodes(), func(v fsm.NodeView) bool {
		live := v.Registered && !v.Lost && !v.Removed
		return !live || !n.state.IsWorker(v.ID) || n.mux.FromWorker(string(v.ID), transport.RPC) != nil
	})
	for i := range min(len(unconnected), unconnectedWorkersPerRound) {
		w := unconnected[(round*unconnectedWorkersPerRound+i)%len(unconnected)]
		n.work.Go(func() { _, _ = n.mux.Dial(n.ctx, w.Addr, transport.RPC, string(w.ID)) }) // the next round tries again
	}
}

// isName reports whether a host:port needs a lookup.
func isName(addr string) bool {
	_, err := netip.ParseAddrPort(addr)
	return err != nil
}

// refusalPatience bounds the question to one member: a refusal comes within a
// round trip.
const refusalPatience = 500 * time.Millisecond

// missesMembers reports whether gossip cannot find a member.
func (n *Node) missesMembers() bool {
	gossip := n.members.Load()
	for _, m := range n.group.Members() {
		if m.ID != n.id && (gossip == nil || !gossip.Alive(m.ID)) {
			return true
		}
	}
	return false
}

// refusedByMajority reports whether most of the other members refuse this
// node's certificate. They close to a removed node the moment they apply its
// removal, often before the removal itself has reached it. One member's word
// is not enough: it may be the one that went bad.
func (n *Node) refusedByMajority(ctx context.Context) bool {
	others, refused, accepted := 0, 0, 0
	for _, m := range n.group.Members() {
		if m.ID == n.id {
			continue
		}
		others++
		addr, ok := n.resolve(m.ID)
		if !ok {
			addr = firstAddr(&m)
		}
		ctx, cancel := context.WithTimeout(ctx, refusalPatience)
		_, err := n.mux.Dial(ctx, addr, transport.RPC, m.ID)
		cancel()
		if transport.RefusedByPeer(err) || transport.RevokedByPeer(err) {
			refused++
		}
		if err == nil {
			accepted++
		}
	}
	return mostRefuse(others, refused, accepted)
}

// mostRefuse ignores silent members once two have refused. They may be gone for good, as after scaling in.
func mostRefuse(others, refused, accepted int) bool {
	if refused >= 2 {
		return refused > accepted
	}
	return 2*refused > others
}

// discover asks the configured addresses who is there: after every node has
// moved, nothing else leads to them.
func (n *Node) discover(ctx context.Context) {
	found := peerAddrs{}
	for _, addr := range n.cfg.Peers {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		conn, err := n.mux.Dial(ctx, addr, transport.RPC, "")
		cancel()
		if err != nil {
			n.log.Debug("no node at a configured address", "addr", addr, "error", err)
			continue
		}
		if id := conn.PeerNodeID(); id != n.id && !conn.PeerIsWorker() {
			found[id] = addr
			n.note(id, addr)
		}
	}
	n.book.setFound(found)
}
