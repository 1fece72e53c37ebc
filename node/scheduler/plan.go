package scheduler

import (
	"cmp"
	"container/heap"
	"slices"

	"holdfast/fsm"
)

// Bounds are the two limits that a view was taken with: tasks per class and
// classes. A plan holds at most Tasks assignments.
type Bounds struct{ Tasks, Classes int }

// Plan picks workers for tasks of the view, in the order in which they should
// start. It reads nothing but the view and changes nothing of it.
//
// A view may have been cut short. Within a class that cannot matter, because
// the plan is full before such a class runs out. Classes that were left out
// begin after the last one listed for their namespace, so a plan does not go
// beyond that point: it would overtake them.
func Plan(view fsm.PlanView, bounds Bounds) []fsm.Assignment {
	return new(history).plan(view, bounds).plan
}

// planner builds one plan.
type planner struct {
	past                   *history
	now                    int64
	workers                []worker
	cpuMillis, memoryBytes int64       // of all workers
	devices                fsm.Devices // likewise
	tenants                []*tenant
	users                  map[userKey]*user
	blocked                []*pending // they fit nowhere, and have not tried to reserve
	reserved               []*worker
	scans                  int
	skipped                bool // a task avoids the only workers with space

	plan    []fsm.Assignment
	fetched []cacheEntry           // what the plan makes workers cache
	placed  map[fsm.TaskID]taskUse // its workspaces

	placements []placement // of those, in order
}

func newPlanner(view fsm.PlanView, bounds Bounds, past *history) *planner {
	p := &planner{past: past, now: view.Now, workers: make([]worker, len(view.Workers))}
	usage := past.usage.byNode()
	for i, w := range view.Workers {
		p.workers[i] = worker{WorkerView: w, workspaces: usage[w.ID]}
		p.cpuMillis += w.TotalCPUMillis
		p.memoryBytes += w.TotalMemoryBytes
		p.devices = p.devices.Plus(w.Devices.Total, 1)
	}
	// The tie-break between equal workers is their ID, whatever the view's order.
	slices.SortFunc(p.workers, func(a, b worker) int { return cmp.Compare(a.ID, b.ID) })
	p.addTenants(view, bounds)
	return p
}

func (p *planner) run(limit int) {
	for len(p.plan) < limit {
		t := p.nextTenant()
		if t == nil || t.last.before(t.queue[0]) {
			return
		}
		class := t.queue[0]
		if t.Quota.Headroom(t.Usage, class.shape) == 0 {
			heap.Pop(&t.queue)
			continue
		}
		chosen := p.pick(class)
		if chosen.at < 0 {
			// Capacity only shrinks while a plan grows: the rest of the class
			// cannot fit either.
			heap.Pop(&t.queue)
			p.block(class)
			continue
		}
		switch chosen.at = p.elsewhere(class, chosen.at); {
		case chosen.at < 0:
			p.skip(class)
		case !p.reserveAgainst(chosen.at):
			p.assign(class, chosen)
		}
	}
}

// assign plans the next task of a class that is first in its namespace.
func (p *planner) assign(class *pending, chosen choice) {
	t, task, w := class.tenant, class.tasks[0], &p.workers[chosen.at]
	w.take(class.shape)
	if isWorkspace(class.shape) {
		w.workspaces = w.workspaces.plus(chosen.use)
		if p.placed == nil {
			p.placed = map[fsm.TaskID]taskUse{}
		}
		p.placed[task.ID] = taskUse{Use: chosen.use, node: w.ID, placedAt: p.now}
		p.placements = append(p.placements, placement{task.ID, w.ID, chosen.cold})
	}
	p.charge(t, class.shape)
	t.turns += turnCost(t.Quota)
	p.plan = append(p.plan, fsm.Assignment{Task: task.ID, Attempt: task.NextAttempt, Node: w.ID})
	for _, c := range chosen.content {
		p.fetched = append(p.fetched, cacheEntry{w.ID, c.Key})
	}
	class.advance()
	p.serve(class)
}

// position is a place in the order of all queued tasks.
type position struct {
	bounded  bool
	priority uint8
	task     fsm.TaskID
}

// horizon is the last place of which a view tells the truth.
func horizon(view fsm.PlanView, bounds Bounds) position {
	if len(view.Classes) < bounds.Classes {
		return position{}
	}
	last := position{bounded: true, priority: ^uint8(0)}
	for i := range view.Classes {
		class := &view.Classes[i]
		if class.Shape == nil || len(class.Tasks) == 0 {
			continue
		}
		head := class.Tasks[0].ID
		if class.Shape.Priority < last.priority {
			last.priority, last.task = class.Shape.Priority, head
		} else if class.Shape.Priority == last.priority {
			last.task = max(last.task, head)
		}
	}
	return last
}

// before reports whether the position lies before the class's next task.
func (p position) before(class *pending) bool {
	if !p.bounded {
		return false
	}
	if class.shape.Priority != p.priority {
		return class.shape.Priority < p.priority
	}
	return class.tasks[0].ID > p.task
}

// worker is a WorkerView whose free capacity the plan counts down.
type worker struct {
	fsm.WorkerView
	workspaces Use // beyond their reservations; tasks may take it from them
}

// misfit says why a task may not run on a worker, whatever its load; "" if it may.
func (w *worker) misfit(shape *fsm.Shape) string {
	for i := range shape.Constraints {
		if c := &shape.Constraints[i]; !c.Matches(w.Labels) {
			return "lack label " + describe(c)
		}
	}
	for _, ability := range shape.Abilities {
		if !slices.Contains(w.Abilities, ability) {
			return "lack ability " + ability
		}
	}
	for _, need := range shape.Needs {
		if !fsm.Meets(w.Abilities, need) {
			return "lack ability " + need
		}
	}
	if kind := w.Devices.ForOneTask.Lacks(shape.Devices); kind != "" {
		return "lack " + tooFew(kind, w.Devices.ForOneTask, shape)
	}
	return ""
}

// fits reports whether the free capacity suffices now.
func (w *worker) fits(shape *fsm.Shape) bool {
	cpu, memory := w.FreeFor(shape)
	return cpu >= int64(shape.CPUMillis) && memory >= 0 && uint64(memory) >= shape.ReservedBytes() &&
		w.FreeSlots > 0 && w.Disk.Fits(shape) && w.Devices.Fits(shape)
}

func (w *worker) take(shape *fsm.Shape) {
	w.FreeCPUMillis -= int64(shape.CPUMillis)
	w.FreeMemoryBytes -= int64(shape.ReservedBytes())
	w.Disk.UsedBytes += shape.DiskBytes
	w.Devices.Used.Add(shape, 1)
	w.FreeSlots--
	w.Running++
}

// freeShare is the smaller of the two free fractions of the worker, at most 1.
func (w *worker) freeShare() float64 {
	free := Use{w.FreeCPUMillis, w.FreeMemoryBytes - w.TakenMemoryBytes}.minus(w.workspaces)
	return min(fraction(free.CPUMillis, w.TotalCPUMillis), fraction(free.MemoryBytes, w.TotalMemoryBytes))
}

func fraction(free, total int64) float64 {
	if total <= 0 {
		return 0
	}
	return float64(free) / float64(total)
}

// pending is a class with its tasks that are not planned yet.
type pending struct {
	shape    *fsm.Shape
	tasks    []fsm.QueuedTask
	eligible []int // workers that may run it whatever their load; nil = not yet computed
	ranking  ranking
	tenant   *tenant
	user     *user // nil if its namespace has only one
	holds    bool  // its next task has a reservation
}

// choice is where a task goes, and what it takes there besides its reservation.
type choice struct {
	at      int // the index of the worker, or -1
	content []fsm.Content
	use     Use
	cold    fsm.NodeID // see Images.Placed
}

// pick chooses the worker for a class's next task.
func (p *planner) pick(class *pending) choice {
	if class.eligible == nil {
		class.eligible = make([]int, 0, len(p.workers))
		for i := range p.workers {
			if p.workers[i].misfit(class.shape) == "" {
				class.eligible = append(class.eligible, i)
			}
		}
	}
	if isWorkspace(class.shape) {
		return p.pickWarm(class)
	}
	if class.shape.Placement != fsm.Pack && (class.ranking != nil || len(class.tasks) >= rankFrom) &&
		(p.past.state == nil || len(p.past.state.ContentOf(class.tasks[0].ID)) == 0) {
		return choice{at: p.freest(class)}
	}
	best, bestShare := choice{at: -1}, 0.0
	for _, i := range class.eligible {
		w := &p.workers[i]
		if !w.fits(class.shape) {
			continue
		}
		if best.at < 0 && p.past.state != nil {
			best.content = p.past.state.ContentOf(class.tasks[0].ID)
		}
		share := p.shareWithBonus(w, class.shape, best.content)
		if best.at < 0 || better(class.shape.Placement, share, bestShare, w.Running, p.workers[best.at].Running) {
			best.at, bestShare = i, share
		}
	}
	return best
}

// shareWithBonus is freeShare, made more attractive by the content that the worker has.
func (p *planner) shareWithBonus(w *worker, shape *fsm.Shape, content []fsm.Content) float64 {
	if shape.Placement == fsm.Pack && int64(shape.ReservedBytes()) > w.FreeMemoryBytes-w.TakenMemoryBytes {
		return 2 // worse than an empty worker
	}
	cached := p.cachedBytes(w, content)
	if cached == 0 {
		return w.freeShare()
	}
	size := max(fraction(int64(shape.CPUMillis), w.TotalCPUMillis), fraction(int64(shape.ReservedBytes()), w.TotalMemoryBytes))
	if shape.Placement == fsm.Pack {
		return w.freeShare() - cacheBonus(cached, size)
	}
	return w.freeShare() + cacheBonus(cached, size)
}

// better compares a candidate with the best so far; on a full tie the earlier
// one, with the lower ID, stays.
func better(placement fsm.Placement, share, best float64, running, bestRunning int) bool {
	if placement == fsm.Pack {
		return share < best || share == best && running > bestRunning
	}
	return share > best || share == best && running < bestRunning
}

// classHeap orders classes by rank, then by their users' shares, then by the ID of their first task.
type classHeap []*pending

func (h classHeap) Len() int      { return len(h) }
func (h classHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h classHeap) Less(i, j int) bool {
	if a, b := h[i].rank(), h[j].rank(); a != b {
		return a > b
	}
	return cmp.Or(h[i].user.compare(h[j].user), cmp.Compare(h[i].tasks[0].ID, h[j].tasks[0].ID)) < 0
}
func (h *classHeap) Push(x any) { *h = append(*h, x.(*pending)) }
func (h *classHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	*h = old[:len(old)-1]
	return last
}
