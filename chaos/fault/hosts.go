package fault

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"holdfast/chaos/fault/wire"
	"holdfast/chaos/scenario"
)

// WorkerLabel is the label that has a worker's name, for tasks that must run on it.
const WorkerLabel = "chaos-worker"

// linkQueue is how much traffic a full link holds before it drops packets, as in an ordinary switch.
const linkQueue = 50 * time.Millisecond

func (l *Lab) addWorkers(ctx context.Context) error {
	for range l.opt.Workers {
		_, err := l.cluster.GrowWorker(ctx)
		l.adopt()
		if err != nil {
			return fmt.Errorf("add a worker: %w", err)
		}
	}
	return nil
}

// Workers are the worker-only nodes. Faults do not aim at them, and Nodes leaves them out.
func (l *Lab) Workers() []*Node {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.nodes), func(n *Node) bool { return !n.worker || n.Node == nil })
}

// Namespace is the path of the node's network namespace. The lab must have a switch.
func (n *Node) Namespace() string { return n.port.Namespace() }

// ClientAddr is this process's address on the switch, which the lab must have.
func (l *Lab) ClientAddr() netip.Addr { return l.here.Addr }

// Shape limits each host's link until lift is called. Any limit needs a lab with a switch.
func (l *Lab) Shape(servers, workers scenario.HostLink) (lift func()) {
	var rules []*wire.Active
	for _, n := range slices.Concat(l.Nodes(), l.Workers()) {
		link := servers
		if n.worker {
			link = workers
		}
		if link == (scenario.HostLink{}) {
			continue
		}
		in := wire.Rule{Kbit: 1000 * link.Mbit, Shared: true, Queue: linkQueue}
		in.Match = func(_, to string) bool { return to == n.Place() }
		out := in
		out.Match = func(from, _ string) bool { return from == n.Place() }
		out.Delay = link.Delay.D()
		rules = append(rules, l.net.Set(out), l.net.Set(in))
	}
	return func() {
		for _, r := range rules {
			r.Remove()
		}
	}
}

// LoseToWorkers drops a share of the packets that reach workers, until lift is called. It needs a lab with a switch.
func (l *Lab) LoseToWorkers(share float64) (lift func()) {
	workers := names(l.Workers())
	return l.net.Set(wire.Rule{Loss: share, Match: func(_, to string) bool { return workers[to] }}).Remove
}

// Traffic is a number of bytes between nodes.
type Traffic struct {
	All     int64
	Workers int64 // the part to and from workers
}

// Sent is what the nodes have sent each other, with headers and with packets that were
// then lost. It is zero without a switch.
func (l *Lab) Sent() Traffic {
	if l.net == nil {
		return Traffic{}
	}
	workers := names(l.Workers())
	between := func(from, to string) bool { return isNode(from) && isNode(to) }
	return Traffic{
		All:     l.net.Sent(between),
		Workers: l.net.Sent(func(from, to string) bool { return between(from, to) && (workers[from] || workers[to]) }),
	}
}
