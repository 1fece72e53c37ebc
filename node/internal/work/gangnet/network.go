package gangnet

import (
	"context"
	"sync"

	"golang.org/x/time/rate"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/lib/workgroup"
	"holdfast/node/internal/work/links"
	"holdfast/sandbox"
)

// The node copies packets outside the members' cgroups. These figures let it spend about as much
// CPU time on that as the members may use themselves.
const (
	bytesPerCPUSecond = 1e9
	// packetCostBytes is what the system calls for one packet take, in bytes that could be copied meanwhile.
	packetCostBytes = 4 << 10
	// burstSeconds of that rate may come at once, as within a period of a CPU quota.
	burstSeconds = 0.1
)

// dialer opens a link to the node of a member.
type dialer func(ctx context.Context, to place, mayRelay bool) (links.GangLink, error)

// network is one attempt of a gang on this node.
type network struct {
	ctx   context.Context
	close context.CancelFunc
	work  *workgroup.Group
	pace  *rate.Limiter

	// These never change. Each rank has either a member or a peer.
	places  []place
	members []*member
	peerOf  []*peer
	peers   map[string]*peer

	mu      sync.Mutex
	missing int // members that have yet to arrive

	// Service.mu guards these.
	attempts  int // that have joined and not left
	lingering bool
}

// newNetwork starts nothing. cpuMillis is the limit of each member.
func newNetwork(work *workgroup.Group, node string, places []place, cpuMillis int64, dial dialer) *network {
	n := &network{work: work, places: places, members: make([]*member, len(places)), peerOf: make([]*peer, len(places)), peers: map[string]*peer{}}
	n.ctx, n.close = context.WithCancel(work.Context())
	for rank, place := range places {
		if place.Node == node {
			n.members[rank] = &member{rank: rank, arrived: make(chan struct{})}
			n.missing++
			continue
		}
		p := n.peers[place.Node]
		if p == nil {
			p = newPeer(place.Node)
			p.dial = func(ctx context.Context, mayRelay bool) (links.GangLink, error) { return dial(ctx, place, mayRelay) }
			p.receive = func(packet []byte) { n.receive(p, packet) }
			n.peers[place.Node] = p
		}
		n.peerOf[rank] = p
	}
	bytesPerSecond := bytesPerCPUSecond * float64(int64(n.missing)*cpuMillis) / 1000
	n.pace = rate.NewLimiter(rate.Limit(bytesPerSecond), max(int(bytesPerSecond*burstSeconds), maxFrameBytes+packetCostBytes))
	return n
}

// arrive says that a member has its files. The last one on this node starts the links.
func (n *network) arrive(m *member) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if isClosed(m.arrived) { // its attempt is being prepared again
		return
	}
	close(m.arrived)
	n.missing--
	if n.missing > 0 {
		return
	}
	for _, p := range n.peers {
		n.work.Go(func() { p.keepLinked(n.ctx) })
	}
}

// ready is closed once a member has arrived here, or its node has linked to this one.
func (n *network) ready(rank int) <-chan struct{} {
	if m := n.members[rank]; m != nil {
		return m.arrived
	}
	return n.peerOf[rank].linked
}

// admit returns nil unless a node may link to this one now.
func (n *network) admit(node string) (serve func(links.GangLink)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.peers[node]
	if p == nil || n.missing > 0 {
		return nil
	}
	return func(conn links.GangLink) { p.run(n.ctx, p.add(conn, true)) }
}

// attach takes over a member's eth0.
func (n *network) attach(m *member, eth0 device) {
	ctx, detach := context.WithCancel(n.ctx)
	m.setDevice(eth0, detach)
	n.work.Go(func() {
		<-ctx.Done()
		eth0.Close()
	})
	n.work.Go(func() {
		buffer := make([]byte, sandbox.MaxPacketBytes)
		for {
			length, err := eth0.Read(buffer)
			if err != nil {
				return
			}
			n.route(m, buffer[:length])
		}
	})
}

// route passes on a packet that a member has sent.
func (n *network) route(m *member, packet []byte) {
	n.charge(packet)
	from, to, valid := ranksOf(packet, len(n.places))
	if !valid || from != m.rank {
		return
	}
	m.sent.Add(int64(len(packet)))
	if local := n.members[to]; local != nil {
		n.deliver(local, packet)
	} else {
		n.peerOf[to].send(packet)
	}
}

// receive passes on a packet that has come over a link.
func (n *network) receive(p *peer, packet []byte) {
	n.charge(packet)
	from, to, valid := ranksOf(packet, len(n.places))
	if valid && n.peerOf[from] == p && n.members[to] != nil {
		n.deliver(n.members[to], packet)
	}
}

func (n *network) charge(packet []byte) {
	_ = n.pace.WaitN(n.ctx, len(packet)+packetCostBytes) // once the network is closed, so are its devices and links
}

// traffic describes what a member has sent and received so far. Its connections are the other nodes.
func (n *network) traffic(m *member) fsm.HostTraffic {
	t := fsm.HostTraffic{Host: client.GangHost, Connections: int64(len(n.peers)), SentBytes: m.sent.Load(), ReceivedBytes: m.received.Load()}
	for _, p := range n.peers {
		if p.isRelayed() {
			t.Relayed++
		}
	}
	return t
}
