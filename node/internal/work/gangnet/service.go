package gangnet

import (
	"cmp"
	"context"
	"sync"
	"time"

	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/lib/workgroup"
	"holdfast/node/internal/work/links"
	"holdfast/sandbox"
)

const (
	// poolBytes is for the networks of a node at size 1. A namespace's share holds two gangs that span 64 nodes.
	poolBytes = 512 << 20
	// peerBytes is about what the queue and the links of a peer hold. memberBytes includes a network namespace.
	peerBytes, memberBytes = 2 << 20, 512 << 10
)

// lingerPace is how often a node whose members have ended asks whether the others have.
var lingerPace = poll.Pace{Min: 50 * time.Millisecond, Max: 10 * time.Second}

// Service has a node's networks.
type Service struct {
	node     string
	work     *workgroup.Group
	pool     *share.Pool
	dialGang func(ctx context.Context, peer links.GangPeer, mayRelay bool) (links.GangLink, error)
	ask      func(context.Context, *attempt.Attempt) (roster, error) // once

	mu       sync.Mutex
	networks map[attempt.Ref]*network
}

// Feature is built on every node.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Service, error) {
	carrier := links.Feature.Of(h)
	s := newService(h.NodeID, share.Scale(h.MemoryBytes)*poolBytes)
	s.dialGang = carrier.DialGang
	s.ask = func(ctx context.Context, a *attempt.Attempt) (roster, error) {
		return askRoster.Try(ctx, a, 0, struct{}{})
	}
	carrier.AdmitGang = s.admit
	h.Go(func(ctx context.Context) {
		<-ctx.Done()
		s.work.Close()
	})
	return s, nil
})

func newService(node string, capacityBytes int64) *Service {
	return &Service{
		node: node, work: workgroup.New(), pool: share.NewPool("bytes for the networks of gangs", capacityBytes), networks: map[attempt.Ref]*network{},
	}
}

func (s *Service) admit(gang attempt.Ref, node string) (serve func(links.GangLink)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.networks[gang]; n != nil {
		return n.admit(node)
	}
	return nil
}

// join returns the network of a member, which must then leave it. The only error is a *share.FullError.
func (s *Service) join(a *attempt.Attempt, places []place) (_ *network, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.networks[gangOf(a)]
	if n == nil {
		if n, err = s.open(a, places); err != nil {
			return nil, err
		}
		s.networks[gangOf(a)] = n
	}
	n.attempts++
	return n, nil
}

// open claims all that the gang needs on this node at once, so that two gangs cannot each hold a part.
func (s *Service) open(a *attempt.Attempt, places []place) (*network, error) {
	gang, namespace := gangOf(a), fsm.NamespaceName(a.Spec.Shape.Namespace)
	dial := func(ctx context.Context, to place, mayRelay bool) (links.GangLink, error) {
		return s.dialGang(ctx, links.GangPeer{Gang: gang, Namespace: namespace, Node: to.Node, Addr: to.Addr}, mayRelay)
	}
	n := newNetwork(s.work, s.node, places, cmp.Or(a.Sandbox.Limits.CPUQuotaMillis(), sandbox.DefaultCPUMillis), dial)
	release, err := s.pool.TryTake(share.Claim{Namespace: namespace, Amount: int64(len(n.peers)*peerBytes + n.missing*memberBytes), Lasting: true})
	if err != nil {
		n.close()
		return nil, err
	}
	context.AfterFunc(n.ctx, release)
	return n, nil
}

func (s *Service) leave(a *attempt.Attempt, n *network) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n.attempts--
	if n.attempts == 0 && !n.lingering {
		n.lingering = true
		s.work.Go(func() { s.linger(a, n) })
	}
}

// linger closes a network once the gang has ended. While no server responds, it stays.
func (s *Service) linger(a *attempt.Attempt, n *network) {
	for began := time.Now(); lingerPace.Sleep(n.ctx, time.Since(began)) == nil; {
		if _, err := s.ask(n.ctx, a); hasEnded(err) {
			s.closeIfUnused(gangOf(a), n)
		}
	}
}

func (s *Service) closeIfUnused(gang attempt.Ref, n *network) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n.attempts == 0 {
		delete(s.networks, gang)
		n.close()
	}
}
