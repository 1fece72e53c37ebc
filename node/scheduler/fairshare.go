package scheduler

import (
	"cmp"
	"container/heap"

	"holdfast/fsm"
)

// tenant is a namespace during one plan.
type tenant struct {
	fsm.NamespaceView
	queue classHeap
	last  position // see horizon
	share float64  // see dominantShare; per weight
	turns float64  // see history.turns
}

func turnCost(q fsm.Quota) float64 { return 1 / float64(max(q.Weight, 1)) }

// addTenants groups a view's classes by namespace.
func (p *planner) addTenants(view fsm.PlanView, bounds Bounds) {
	known := make(map[string]fsm.NamespaceView, len(view.Namespaces))
	for _, n := range view.Namespaces {
		known[n.Name] = n
	}
	classes := map[string][]fsm.ClassView{}
	for _, class := range view.Classes {
		if len(class.Tasks) > 0 && class.Shape != nil {
			classes[class.Shape.Namespace] = append(classes[class.Shape.Namespace], class)
		}
	}
	for name, list := range classes { // in any order: nextTenant's is total
		t := &tenant{NamespaceView: known[name], last: horizon(fsm.PlanView{Classes: list}, bounds), turns: p.past.turns[name]}
		for _, class := range list {
			t.queue = append(t.queue, &pending{shape: class.Shape, tasks: class.Tasks, tenant: t, holds: p.past.reserved[class.Tasks[0].ID]})
		}
		p.addUsers(t, list)
		heap.Init(&t.queue)
		p.charge(t, &fsm.Shape{})
		p.tenants = append(p.tenants, t)
	}
}

// charge counts a task against its namespace's share and quota.
func (p *planner) charge(t *tenant, shape *fsm.Shape) {
	addUsage(&t.Usage, shape, 1)
	t.share = p.dominantShare(t.Usage) / float64(max(t.Quota.Weight, 1))
}

func addUsage(u *fsm.NamespaceUsage, shape *fsm.Shape, sign int64) {
	u.CPUMillis += sign * int64(shape.CPUMillis)
	u.MemoryBytes += sign * int64(shape.MemoryBytes)
	u.Devices = u.Devices.Plus(shape.Devices, sign)
}

// dominantShare is the largest part that a usage has of the cluster's CPUs, memory, or units of one kind.
func (p *planner) dominantShare(u fsm.NamespaceUsage) float64 {
	share := max(fraction(u.CPUMillis, p.cpuMillis), fraction(u.MemoryBytes, p.memoryBytes))
	for kind, units := range u.Devices.All() {
		share = max(share, fraction(units, p.devices.Count(kind)))
	}
	return share
}

// nextTenant returns the namespace whose first class goes next, or nil.
func (p *planner) nextTenant() (next *tenant) {
	for _, t := range p.tenants {
		if len(t.queue) > 0 && (next == nil || t.before(next)) {
			next = t
		}
	}
	return next
}

// before is weighted dominant resource fairness within a priority.
func (t *tenant) before(o *tenant) bool {
	a, b := t.queue[0], o.queue[0]
	return cmp.Or(
		cmp.Compare(b.rank(), a.rank()), cmp.Compare(t.share, o.share),
		cmp.Compare(t.turns, o.turns), cmp.Compare(a.tasks[0].ID, b.tasks[0].ID),
	) < 0
}
