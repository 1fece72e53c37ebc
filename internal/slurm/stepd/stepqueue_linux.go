package stepd

import (
	"math/bits"
	"slices"
)

// unnumbered is the number of a step that waits, or is invalid.
const unnumbered = -1

// resources are a job's on one node, or what one of its steps holds there.
type resources struct{ cpus, mib, gpus int }

// turn is a step that waits or runs.
type turn struct {
	pid    int // of its srun; on a node other than the first, of the process that starts its tasks there
	number int
	shares []*share // none if it is invalid
	choice nodeChoice

	ancestors    []int    // the numbers of the steps from whose tasks it was called
	note         StepNote // zero if it is invalid
	quiet        bool
	toldWait     bool
	launched     bool // all of its tasks
	cancelled    bool
	oomKills     int  // the job's on the first node, at its start
	oomElsewhere bool // a task on another node was killed for lack of memory
}

func (t *turn) places() (places []place) {
	for _, share := range t.shares {
		places = append(places, share.place)
	}
	return places
}

// runsOn is for a step that has started.
func (t *turn) runsOn(node int) bool {
	return slices.ContainsFunc(t.shares, func(s *share) bool { return s.Node == node })
}

// tenant is a running step's share of a node.
type tenant struct {
	*share
	step *turn
}

// stepQueue starts each step once the job has resources for it. It gets its number then.
type stepQueue struct {
	total            resources // of each node
	next             int       // the number of the next step
	waiting, running []*turn
	tenants          [][]tenant // by node
}

func newStepQueue(total resources, nodes int) stepQueue {
	return stepQueue{total: total, tenants: make([][]tenant, nodes)}
}

// add and remove return the steps that can start.
func (q *stepQueue) add(t *turn) []*turn {
	t.number = unnumbered
	started := q.tryStart(t)
	if started {
		return []*turn{t}
	}
	q.waiting = append(q.waiting, t)
	return nil
}

func (q *stepQueue) remove(t *turn) (due []*turn) {
	isRemoved := func(other *turn) bool { return other == t }
	q.running = slices.DeleteFunc(q.running, isRemoved)
	for _, share := range t.shares {
		q.tenants[share.Node] = slices.DeleteFunc(q.tenants[share.Node], func(other tenant) bool { return other.step == t })
	}
	candidates := slices.DeleteFunc(q.waiting, isRemoved)
	q.waiting = candidates[:0]
	for _, other := range candidates {
		started := q.tryStart(other)
		if started {
			due = append(due, other)
		} else {
			q.waiting = append(q.waiting, other)
		}
	}
	return due
}

func (q *stepQueue) tryStart(t *turn) bool {
	placed := q.chooseNodes(t, true) || q.chooseNodes(t, false)
	if !placed {
		return false
	}
	if t.note.Tasks > 0 {
		t.number = q.next
		q.next++
	}
	for _, share := range t.shares {
		share.GPUs = q.chooseGPUs(share, q.rivalsOf(t, share, share.Node))
		q.tenants[share.Node] = append(q.tenants[share.Node], tenant{share, t})
		if len(q.tenants) > 1 {
			t.note.Nodes |= 1 << share.Node
		}
	}
	q.running = append(q.running, t)
	return true
}

// chooseNodes gives each share the first node on which it fits, and reports whether all have one.
// Like Slurm, the queue first tries with only those nodes that have no other step.
func (q *stepQueue) chooseNodes(t *turn, onlyIdle bool) bool {
	shares := t.shares
	optional := len(shares) - bits.OnesCount64(uint64(t.choice.required))
	for node := 0; node < len(q.tenants) && len(shares) > 0; node++ {
		required := t.choice.required.has(node)
		eligible := optional > 0 && !t.choice.excluded.has(node) && (!onlyIdle || len(q.tenants[node]) == 0)
		if !required && !eligible || !q.fits(shares[0], q.rivalsOf(t, shares[0], node)) {
			continue
		}
		if !required {
			optional--
		}
		shares[0].Node, shares = node, shares[1:]
	}
	return len(shares) == 0
}

// rivalsOf returns the tenants beside which a step's share must fit on a node. In Slurm, a step that does
// not fit beside its own ancestors waits for ever. Here it shares what they hold.
func (q *stepQueue) rivalsOf(t *turn, s *share, node int) []tenant {
	if len(t.ancestors) == 0 {
		return q.tenants[node]
	}
	var ancestors, others []tenant
	for _, other := range q.tenants[node] {
		if slices.Contains(t.ancestors, other.step.number) {
			ancestors = append(ancestors, other)
		} else {
			others = append(others, other)
		}
	}
	if q.fits(s, ancestors) {
		return q.tenants[node]
	}
	return others
}

func (q *stepQueue) fits(s *share, rivals []tenant) bool {
	cpus, mib := q.total.cpus, q.total.mib
	for _, other := range rivals {
		cpus, mib = cpus-other.holds.cpus, mib-other.holds.mib
	}
	if s.holds.cpus > max(cpus, 0) || s.holds.mib > max(mib, 0) {
		return false
	}
	return s.awaitsGPUs == 0 || s.awaitsGPUs <= len(q.freeGPUs(rivals))
}

func (q *stepQueue) freeGPUs(rivals []tenant) (free []int) {
	for gpu := range q.total.gpus {
		held := slices.ContainsFunc(rivals, func(other tenant) bool { return other.holds.gpus > 0 && slices.Contains(other.GPUs, gpu) })
		if !held {
			free = append(free, gpu)
		}
	}
	return free
}

// chooseGPUs gives a step that overlaps the others the node's first GPUs, as Slurm does.
func (q *stepQueue) chooseGPUs(s *share, rivals []tenant) []int {
	if s.holds.gpus == 0 {
		rivals = nil
	}
	return q.freeGPUs(rivals)[:s.uses.gpus]
}
