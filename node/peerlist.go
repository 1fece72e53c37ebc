package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast/consensus"
	"holdfast/fsm"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/lib/rollcall"
	"holdfast/node/rpc"
	"holdfast/transport"
)

// With a join secret, the peers must name every server. This file compares the two.

const (
	// methodDemoteDead goes to the leader: ID of a voter -> none.
	methodDemoteDead = "demote-dead"
	// demoteDeadLevel is the feature level from which every leader serves it.
	demoteDeadLevel = 11

	peerListEvery = 2 * time.Second
	// demoteTimeout covers the leader's wait for copies of the stored files.
	demoteTimeout = 15 * time.Second
)

var matchingPeers = outcome.Define(outcome.Activity{
	Code:    "peers_mismatch",
	Summary: "The list of peers on {nodes} does not match the cluster's servers. With an incomplete list, a server that loses its disk could found a second cluster.",
	Next:    "Name every server in peers, and restart them one at a time; with the Helm chart, set servers.replicas. Run 'holdfast nodes remove' for servers that are gone.",
	After:   time.Minute, // servers join, and get a new list, one after another
})

// watchPeerList reports a mismatch, and has the leader take the votes of departed servers.
func (n *Node) watchPeerList() {
	if !n.cfg.Join.isServer() {
		return
	}
	var previous, logged string
	for {
		select {
		case <-time.After(peerListEvery):
		case <-n.ctx.Done():
			return
		}
		if len(backend{n}.NotReady()) > 0 {
			continue // its view of the servers may be old
		}
		ctx, cancel := context.WithTimeout(n.ctx, peerListEvery)
		roll := rollcall.Roll{Peers: n.comparePeers(ctx)}
		cancel()
		roll.Vanished = n.findVanished()
		if len(roll.Peers.Unlisted)+len(roll.Vanished) > 0 {
			roll.Members = n.membersFromLeader(n.ctx)
		}
		err := n.describeMismatch(roll)
		n.outcomes.Report(matchingPeers, "", err)
		text := fmt.Sprint(err)
		if text == previous && text != logged {
			logged = text
			if err != nil {
				n.log.Warn("the list of peers does not match the cluster's servers", "reason", err)
			}
		}
		previous = text
		n.outcomes.Report(outcome.Background, "take the votes of departed servers", n.demoteDeparted(roll.Departed()))
	}
}

// advertisedAddrs returns the servers' advertised addresses by ID.
func (n *Node) advertisedAddrs() map[string]string {
	servers := map[string]string{}
	for _, m := range n.group.Members() {
		servers[m.ID] = firstAddr(&m)
		if v, _ := n.state.Node(fsm.NodeID(m.ID)); v.Addr != "" {
			servers[m.ID] = v.Addr
		}
	}
	return servers
}

// findVanished finds none on a follower, since only the leader knows which servers are dead.
func (n *Node) findVanished() []string {
	ctx, cancel := context.WithTimeout(n.ctx, peerListEvery)
	defer cancel()
	lookup := func(host string) ([]string, error) { return net.DefaultResolver.LookupHost(ctx, host) }
	return rollcall.FindVanished(n.group.Members(), n.advertisedAddrs(), lookup)
}

func (n *Node) comparePeers(ctx context.Context) rollcall.Mismatch {
	return rollcall.ComparePeers(n.cfg.Peers, n.advertisedAddrs(), func(peers []string) map[string][]string { return n.identify(ctx, peers) })
}

// identify returns the IDs of the nodes that respond at each address.
func (n *Node) identify(ctx context.Context, peers []string) map[string][]string {
	ids := map[string][]string{}
	var mu sync.Mutex
	var dials sync.WaitGroup
	for _, peer := range peers {
		for _, addr := range expandNames(ctx, []string{peer}, net.DefaultResolver.LookupHost) {
			dials.Go(func() {
				conn, err := n.mux.Dial(ctx, addr, transport.RPC, "")
				if err != nil {
					return
				}
				mu.Lock()
				defer mu.Unlock()
				ids[peer] = append(ids[peer], conn.PeerNodeID())
			})
		}
	}
	dials.Wait()
	return ids
}

// describeMismatch returns nil unless there is certainly one.
func (n *Node) describeMismatch(roll rollcall.Roll) error {
	if roll.PeersUncertain() {
		return nil
	}
	m := roll.Peers
	var parts, unlisted []string
	for _, id := range m.Unlisted {
		v, _ := n.state.Node(fsm.NodeID(id))
		unlisted = append(unlisted, v.Addr)
	}
	if len(unlisted) > 0 {
		slices.Sort(unlisted)
		parts = append(parts, "the peers lack "+strings.Join(slices.Compact(unlisted), ", "))
	}
	if len(m.Absent) > 0 {
		parts = append(parts, "no member responds at "+strings.Join(m.Absent, ", "))
	}
	if len(parts) == 0 {
		return nil
	}
	return errors.New(strings.Join(parts, "; "))
}

// mayShrink reports whether this server can have the votes of departed servers taken.
func (n *Node) mayShrink() bool {
	cluster, _ := n.state.Cluster()
	return n.cfg.Join.isServer() && cluster.FeatureLevel >= demoteDeadLevel
}

// demoteDeparted takes one vote. That leaves an even number, and autopilot takes the other.
func (n *Node) demoteDeparted(departed []consensus.Member) error {
	mayReturn := slices.ContainsFunc(departed, func(m consensus.Member) bool { return !m.Dead })
	if len(departed) == 0 || mayReturn || !n.mayShrink() {
		return nil
	}
	ctx, cancel := context.WithTimeout(n.ctx, demoteTimeout)
	defer cancel()
	id := departed[0].ID
	err := n.atLeader(ctx, methodDemoteDead, id, func(ctx context.Context) error { return n.group.DemoteDead(ctx, id) })
	if err == nil {
		n.log.Warn("a server that is down, and missing from the peers or from DNS, has lost its vote", "node", id)
	}
	return err
}

func (n *Node) answerDemoteDead(ctx context.Context, _ string, body []byte) (any, error) {
	var id string
	if err := rpc.Decode(body, &id); err != nil {
		return nil, rpc.Errorf(rpc.CodeInvalid, "the server to demote: %v", err)
	}
	return nil, n.leaderError(n.group.DemoteDead(ctx, id))
}
