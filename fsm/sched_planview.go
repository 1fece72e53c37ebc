package fsm

import (
	"cmp"
	"slices"
	"time"
)

// PlanView is what a scheduler sees: workers that may take work, and the heads
// of the lines. It is a copy, so planning needs no lock; Assign checks the
// plan against the state again.
type PlanView struct {
	Now     int64  // the state's time, Unix ns
	Level   uint32 // the cluster's feature level
	Early   int    // tasks that are early on some node
	Workers []WorkerView
	Classes []ClassView

	OverQuota  []ClassView     // like Classes, but their namespace has too little quota left for a task
	Namespaces []NamespaceView // by name
	Users      []UserView      // by namespace and name

	Loans  []Loan      // Workers and Namespaces count these
	Claims []ClaimView // but not these
}

// WorkerView is a worker that may take tasks: registered, not lost, draining
// or removed. Slices are shared and must not be changed.
type WorkerView struct {
	ID               NodeID
	Labels           []Label
	Abilities        []string
	Namespaces       NodeNamespaces
	FreeCPUMillis    int64 // never negative
	FreeMemoryBytes  int64
	TotalCPUMillis   int64
	TotalMemoryBytes int64
	Running          int
	FreeSlots        int // how many more attempts the state machine lets it have
	Disk             WorkerDisk
	TakenMemoryBytes int64 // by other programs; FreeMemoryBytes does not count them
	Devices          WorkerDevices
	CPULimitMillis   int64 // what its attempts may use together: see State.CPULimit
	Ephemeral        bool
	Sharers          Sharers
	Predecessor      NodeID // whose attempts count against the free CPUs and memory, and the Sharers

	// DrainAt is the start of its DrainWindow in Unix ns, or 0. State.Worker leaves both out.
	DrainAt    int64
	UntilDrain time.Duration // by the state's time
}

// ClassView is the head of one line: tasks of equal priority and equal demands
// on a worker, oldest first. Shape holds the fields that matter for placement
// and no other; it is shared.
type ClassView struct {
	Shape *Shape
	Tasks []QueuedTask // ascending
	Ready int          // in the whole line
	Owner string       // of all its tasks
}

// QueuedTask is a task that may be assigned.
type QueuedTask struct {
	ID          TaskID
	NextAttempt uint32
}

// PlanView returns the workers, by ID, and the heads of at most that many
// lines of each user in a namespace with at most perClass tasks each, by priority and
// then by age. Its cost depends on what it returns and on the number of workers, and
// not on how many tasks wait.
//
// A line whose tasks fit nowhere takes one of the classes but hides no other
// line. Ask for more classes when all that came were unplaceable.
func (s *State) PlanView(perClass, classes int) PlanView {
	s.mu.RLock()
	defer s.mu.RUnlock()
	m := s.m
	v := PlanView{Now: m.now, Level: m.cluster.Level, Workers: make([]WorkerView, 0, len(m.nodeOrder))}
	waiver := m.reserveWaiver()
	for _, n := range m.nodeOrder {
		v.Early += n.early.n
		if m.takesTasks(n) {
			w := m.viewWorker(n)
			w.Devices.Waiver = waiver
			m.addWindow(&w)
			v.Workers = append(v.Workers, w)
		}
	}
	v.Loans, v.Claims = m.viewLoans(), m.viewClaims()
	if classes > 0 {
		m.markMovable(v.Claims)
	}
	listed := 0
	for i := range m.backlogs {
		listed += min(m.backlogs[i].classes.Len(), max(classes, 0))
	}
	v.Classes = slices.Grow(v.Classes, listed)
	for i := range m.backlogs {
		m.viewBacklog(&v, &m.backlogs[i], perClass, classes)
	}
	return v
}

// viewWorker is workerView with what the tables know of the node.
func (m *machine) viewWorker(n *node) WorkerView {
	w := m.workerView(n, m.limits.RunningPerNode)
	w.Namespaces = n.namespaces // the scheduler heeds them at every feature level
	w.Devices.Used.Units = m.unitsInUse(n)
	report, known := NodeDisks.Get(m, string(n.id))
	w.Disk = n.diskAs(report, known)
	w.Predecessor = m.succession(n.id).Predecessor
	w.TakenMemoryBytes = report.TakenMemoryBytes
	w.Ephemeral = slices.Contains(w.Labels, Label{LabelEphemeral, "true"})
	return w
}

// view merges the two parts of the line by ID.
func (c *class) view(limit int) ClassView {
	ready := c.fresh.n + c.back.Len()
	v := ClassView{Shape: &c.shape, Ready: ready, Owner: c.owner, Tasks: make([]QueuedTask, 0, max(0, min(limit, ready)))}
	add := func(t *task) bool {
		if len(v.Tasks) >= limit {
			return false
		}
		v.Tasks = append(v.Tasks, QueuedTask{ID: t.id, NextAttempt: t.attempt + 1})
		return true
	}
	fresh := c.fresh.head
	c.back.Ascend(func(b *taskBack) bool {
		for ; fresh != nil && fresh.id < b.id; fresh = fresh.next {
			if !add(fresh) {
				return false
			}
		}
		return add((*task)(b))
	})
	for ; fresh != nil && add(fresh); fresh = fresh.next {
	}
	return v
}

// Worker returns a registered node as the scheduler would see it, also while it takes no tasks.
func (s *State) Worker(id NodeID) (w WorkerView, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	n := s.m.nodes[id]
	if n == nil || !n.registered {
		return w, false
	}
	w = s.m.viewWorker(n)
	if w.Devices.KeptByDefault {
		w.Devices.Waiver = s.m.reserveWaiver()
	}
	return w, true
}

// linesAtOnce is how many lines Openings takes note of before it lets others have
// the state: some tenths of a millisecond. Whether one fits it finds out later: that
// can take a hundred times as long, as hostile submitters like.
const linesAtOnce = 4096

// Openings is PlanView of those lines alone that some worker has room for now. It
// looks at every line there is for that, with pauses for others; what changes
// meanwhile it may miss. It is for when PlanView shows nothing but lines that fit
// nowhere.
func (s *State) Openings(perClass, classes int) PlanView {
	v := s.PlanView(0, 0)
	var found []*class
	for p := priorities - 1; p >= 0 && len(found) < classes; p-- {
		found = append(found, s.openLines(v, p, classes-len(found))...)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, c := range found {
		if c.pos != 0 && s.m.headroom(&c.shape) > 0 {
			v.Classes = append(v.Classes, c.view(min(perClass, s.m.headroom(&c.shape))))
		}
	}
	return v
}

// openLines returns the first of one priority, by their oldest task.
func (s *State) openLines(v PlanView, priority, limit int) []*class {
	type line struct {
		class      *class // its shape never changes, all else only under the lock
		head       TaskID
		precedence Precedence
	}
	var found, some []line
	withoutVictims := map[Precedence][]WorkerView{}
	for from, more := 0, true; more; from += linesAtOnce {
		s.mu.RLock()
		all := s.m.lines[priority].Items
		more = len(all) > from+linesAtOnce
		some = some[:0]
		for _, c := range all[min(from, len(all)):min(from+linesAtOnce, len(all))] {
			if s.m.headroom(&c.shape) > 0 {
				some = append(some, line{c, c.head, s.m.precedenceOf(&c.shape, c.owner)})
			}
		}
		s.mu.RUnlock()
		for _, l := range some {
			workers, known := withoutVictims[l.precedence]
			if !known {
				workers = v.WorkersWithout(l.precedence)
				withoutVictims[l.precedence] = workers
			}
			shape := &l.class.shape
			fitsOne := slices.ContainsFunc(workers, func(w WorkerView) bool { return w.HasRoom(shape) && w.Suits(shape) })
			if fitsOne && (!shape.Gang.Leads() || MembersThatFit(workers, shape) == shape.Gang.Members()) {
				found = append(found, l)
			}
		}
		slices.SortFunc(found, func(a, b line) int { return cmp.Compare(a.head, b.head) })
		found = found[:min(limit, len(found))]
	}
	first := make([]*class, len(found))
	for i := range found {
		first[i] = found[i].class
	}
	return first
}
