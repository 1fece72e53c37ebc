package gangnet

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/work/links"
	"holdfast/sandbox"
)

const (
	// recheckEvery is how often a member that waits for another looks for a reason to stop waiting.
	recheckEvery = 5 * time.Second
	// busyTimeout is how long a member waits for its namespace's share of links. Another gang may be waiting for what this one holds.
	busyTimeout = 30 * time.Second
	// drainTimeout is how long a member's report waits until its last data is delivered. That goes on
	// afterwards, but a node that is being drained may stop as soon as it has reported.
	drainTimeout = 5 * time.Second
)

var (
	joinPace  = poll.Pace{Min: 50 * time.Millisecond, Max: time.Second}
	drainPace = poll.Pace{Min: 2 * time.Millisecond, Max: 100 * time.Millisecond}
)

// Hook gives a gang's member its network, and returns once all members are ready to start.
// It belongs after the hooks that fetch files or set variables.
var Hook attempt.Hook = func(ctx context.Context, a *attempt.Attempt) error {
	if a.Spec.Shape.Gang.Size == 0 {
		return nil
	}
	r, err := askRoster.Call(ctx, a, struct{}{})
	if err != nil {
		return err
	}
	return Feature.Of(a.Host).prepare(ctx, a, r.Places)
}

func (s *Service) prepare(ctx context.Context, a *attempt.Attempt, places []place) error {
	rank := int(a.Spec.Shape.Gang.Rank)
	if rank >= len(places) || places[rank].Node != s.node {
		return fmt.Errorf("member %d of the gang is not assigned to this node", rank)
	}
	n, err := s.joinInTime(ctx, a, places)
	if err != nil {
		return err
	}
	a.Defer(func() { s.leave(a, n) })
	m := n.members[rank]
	a.Sandbox.Member = &sandbox.Member{Hosts: hostsOf(a, places), Rank: rank, Attach: func(eth0 *sandbox.Interface) { n.attach(m, eth0) }}
	setVariables(a)
	if a.Spec.Slurm == nil { // a Slurm job's supervisor is its listener
		addRemoteShell(a)
	}
	reportTraffic(a, func() fsm.HostTraffic { return n.traffic(m) })
	a.OnExit(func(*worker.Exit) { m.ended.Store(true) })
	a.OnFinish(func(ctx context.Context, exit *worker.Exit) {
		if exit.Reason == fsm.EndExit && exit.Code == 0 {
			drain(ctx, m)
		}
	})
	n.arrive(m)
	return s.awaitOthers(ctx, a, n)
}

// joinInTime waits a little, because the network of a gang that has just ended may still hold the share.
func (s *Service) joinInTime(ctx context.Context, a *attempt.Attempt, places []place) (n *network, _ error) {
	ctx, cancel := context.WithTimeout(ctx, attempt.OutageGrace)
	defer cancel()
	err := joinPace.Until(ctx, func() (err error) {
		n, err = s.join(a, places)
		return err
	})
	if err != nil {
		return nil, outage(err)
	}
	return n, nil
}

func outage(full error) error {
	return &attempt.Outage{WaitReason: client.WaitReason{Code: client.WaitCapacity, Text: full.Error()}}
}

// awaitOthers is the barrier.
func (s *Service) awaitOthers(ctx context.Context, a *attempt.Attempt, n *network) error {
	defer a.Show(n.describeWait)()
	recheck := time.NewTicker(recheckEvery)
	defer recheck.Stop()
	var busyFor time.Duration
	for {
		rank, waits := n.firstUnready()
		if !waits {
			return nil
		}
		select {
		case <-n.ready(rank):
			continue
		case <-ctx.Done():
			return ctx.Err()
		case <-recheck.C:
		}
		// A node may have seen its link, run its members and left, while this one has lost that link.
		if r, err := s.ask(ctx, a); err == nil && r.Begun {
			return nil
		}
		full, busy := errors.AsType[*share.FullError](n.failureOf(rank))
		if !busy {
			busyFor = 0
			continue
		}
		busyFor += recheckEvery
		if busyFor >= busyTimeout {
			return outage(full)
		}
	}
}

// firstUnready prefers a member on this node, without which there are no links.
func (n *network) firstUnready() (rank int, found bool) {
	for _, local := range []bool{true, false} {
		for rank, m := range n.members {
			if (m != nil) == local && !isClosed(n.ready(rank)) {
				return rank, true
			}
		}
	}
	return 0, false
}

// failureOf returns why a member's node cannot be reached, or nil.
func (n *network) failureOf(rank int) error {
	if p := n.peerOf[rank]; p != nil {
		if err := p.lastFailure(); !errors.Is(err, links.ErrGangNotReady) {
			return err
		}
	}
	return nil
}

func (n *network) describeWait(status *attempt.Status) {
	rank, waits := n.firstUnready()
	if !waits {
		return
	}
	node := n.places[rank].Name
	if err := n.failureOf(rank); err != nil {
		status.Wait(client.WaitOther, node, fmt.Sprintf("it has no link to member %d on %s: %v", rank, node, err))
	} else {
		status.Wait(client.WaitFetching, "", fmt.Sprintf("it waits until the members on %s have their image and files", node))
	}
}

func drain(ctx context.Context, m *member) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	for began := time.Now(); m.hasUnacknowledged(); {
		if drainPace.Sleep(ctx, time.Since(began)) != nil {
			return
		}
	}
}

// reportTraffic adds a row to those of the attempt's proxy, unless the member has not used its network.
func reportTraffic(a *attempt.Attempt, own func() fsm.HostTraffic) {
	others := a.Traffic
	a.Traffic = func() (rows []fsm.HostTraffic) {
		if others != nil {
			rows = others()
		}
		if row := own(); row.SentBytes+row.ReceivedBytes > 0 && len(rows) < fsm.MaxEgressHosts {
			rows = append(rows, row)
		}
		return rows
	}
	a.OnFinish(func(_ context.Context, exit *worker.Exit) { exit.Egress = a.Traffic() })
}
