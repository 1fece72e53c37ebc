package check

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"holdfast/chaos/history"
)

// defaultNamed is how soon the status must name a fault.
const defaultNamed = time.Minute

var (
	// notices tell of something that has happened, and are meant to outlast their cause.
	// The last two follow a jump of most clocks, which only an admin can undo.
	notices = []string{"jobs_restarted", "workspace_evicted", "workspace_rolled_back", "time_wrong", "deletions_held"}
	// outsideFaults are between the clients and the cluster, which cannot know of them.
	outsideFaults = []string{"cut-clients", "client-twice", "client-deaf", "herd"}
	// causes are the faults that the status must always name, and by which problems.
	causes = map[string][]string{
		"bucket-slow":     {"bucket_slow"},
		"bucket-throttle": {"bucket_throttling"},
		"bucket-refuse":   {"bucket_failing"},
		"bucket-password": {"bucket_failing"},

		"registry-slow":     {"registry_failing"},
		"registry-throttle": {"registry_failing"},
		"registry-refuse":   {"registry_failing"},
		"registry-password": {"registry_failing"},

		"disk-hang":  {"disk_failing"},
		"share-hang": {"mount_hung"},
	}
)

// StatusWatch follows the problems in a history. The zero value is ready, and safe for concurrent use.
type StatusWatch struct {
	mu     sync.Mutex
	phase  history.Phase
	before map[string][]history.Problem // by node: its last ones before the faults
	left   map[string][]history.Problem // by node, after the last heal; stays empty once it is
}

// See takes the next event. For a status, it returns the problems that came after the first fault.
func (w *StatusWatch) See(e *history.Event) (added []history.Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e.Kind == history.Enter {
		w.phase = e.Phase
	}
	if e.Status == nil {
		return nil
	}
	if w.before == nil {
		w.before = map[string][]history.Problem{}
		w.left = map[string][]history.Problem{}
	}
	if w.phase == history.Steady {
		w.before[e.Node] = e.Status.Problems
		return nil
	}
	for _, p := range e.Status.Problems {
		if !slices.Contains(w.before[e.Node], p) && !slices.Contains(notices, p.Code) {
			added = append(added, p)
		}
	}
	left, sampled := w.left[e.Node]
	cleared := sampled && len(left) == 0
	if w.phase == history.Healthy && !cleared {
		// A host that had a problem before, such as no root, gives it to a new node too.
		w.left[e.Node] = slices.DeleteFunc(slices.Clone(added), func(p history.Problem) bool {
			return slices.ContainsFunc(w.before[e.Node], func(old history.Problem) bool { return old.Code == p.Code })
		})
	}
	return added
}

// Lingers reports whether a node has shown a new problem in every status since the last heal.
func (w *StatusWatch) Lingers() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, problems := range w.left {
		if len(problems) > 0 {
			return true
		}
	}
	return false
}

// checkStatusClears: a problem ends with its cause.
func checkStatusClears(j *judge) func() Verdict {
	v := Verdict{
		Check: "status-clears", Kind: Recovery, Unit: "nodes that gave a status after the last heal",
		Claim: "after the last heal, the problems left every node's status",
	}
	var watch StatusWatch
	j.onEvent = append(j.onEvent, func(e *history.Event) { watch.See(e) })
	return func() Verdict {
		for _, node := range slices.Sorted(maps.Keys(watch.left)) {
			v.Judged++
			if left := watch.left[node]; len(left) > 0 {
				v.add(Violation{At: j.now, Node: node, Text: sprint("its status still lists %v", left)})
			}
		}
		return v.end("no status was read after the last heal")
	}
}

// symptoms are what the history shows of a fault, within the time in which it must be named.
type symptoms struct {
	*Struck
	calls, failed int  // at its targets
	lost          bool // an attempt was, with no other fault to blame
	statuses      int
	namedAs       string
	namedAt       int64
}

func (s *symptoms) concerns(node string) bool {
	return len(s.Fault.Targets) == 0 || slices.Contains(s.Fault.Targets, node)
}

func (s *symptoms) hurts() bool {
	if slices.Contains(outsideFaults, s.Fault.Type) {
		return false
	}
	return s.Fault.Harmful || causes[s.Fault.Type] != nil || s.lost || 2*s.failed > s.calls
}

// naming gathers the symptoms of each fault.
type naming struct {
	*judge
	within time.Duration
	faults *[]*Struck
	watch  StatusWatch
	places map[string]string // by a node's own name
	all    []*symptoms
	recent []*symptoms
}

// inForce returns the faults that are not healed, and whose time to be named has not passed.
func (n *naming) inForce() []*symptoms {
	n.recent = slices.DeleteFunc(n.recent, func(s *symptoms) bool { return s.Heal != 0 || n.now-s.Bit > int64(n.within) })
	return n.recent
}

func (n *naming) seeEvent(e *history.Event) {
	added := n.watch.See(e)
	if e.Kind == history.Bit {
		if i := slices.IndexFunc(*n.faults, func(f *Struck) bool { return f.ID == e.ID }); i >= 0 {
			s := &symptoms{Struck: (*n.faults)[i]}
			n.all = append(n.all, s)
			n.recent = append(n.recent, s)
		}
	}
	if e.Status == nil {
		return
	}
	if e.Status.Name != "" {
		n.places[e.Status.Name] = e.Node
	}
	for _, s := range n.inForce() {
		s.statuses++
		i := slices.IndexFunc(added, func(p history.Problem) bool {
			if codes := causes[s.Fault.Type]; codes != nil {
				return slices.Contains(codes, p.Code)
			}
			// This code says only that the status is incomplete.
			return p.Code != "server_silent" && s.concerns(cmp.Or(n.places[p.Subject], p.Subject))
		})
		if i >= 0 && s.namedAs == "" {
			s.namedAs = added[i].Code
			s.namedAt = e.At
		}
	}
}

func (n *naming) seeCall(c *call) {
	for _, s := range n.inForce() {
		if c.submits() && s.concerns(c.node) {
			s.calls++
			if !c.ok() {
				s.failed++
			}
		}
	}
}

func (n *naming) seeTask(_ *life, task *history.View, _ *call) {
	if task.Lost == 0 {
		return
	}
	submitted := task.Submitted - n.run.Started.UnixNano()
	for _, s := range n.inForce() {
		another := slices.ContainsFunc(*n.faults, func(f *Struck) bool { return f != s.Struck && (f.Healed == 0 || f.Healed > submitted) })
		s.lost = s.lost || submitted >= s.Bit && !another
	}
}

// checkStatusNames: the status does not say that all is well while work suffers.
func checkStatusNames(j *judge) func() Verdict {
	v := Verdict{
		Check: "status-names-faults", Kind: Bounded, Unit: "lasting faults that did harm",
		Claim: "the cluster's status named every lasting fault that did harm, in time",
	}
	n := &naming{judge: j, within: cmp.Or(j.limits.Named, defaultNamed), faults: newFaults(j), places: map[string]string{}}
	j.onEvent = append(j.onEvent, n.seeEvent)
	j.onEnd = append(j.onEnd, n.seeCall)
	j.onView = append(j.onView, n.seeTask)
	return func() Verdict {
		for _, s := range n.all {
			lasted := time.Duration(cmp.Or(s.Heal, j.now) - s.Bit)
			if lasted < n.within || !s.hurts() || s.statuses == 0 {
				continue
			}
			v.Judged++
			if s.namedAs == "" {
				v.add(Violation{At: s.Bit, Text: sprint("none of %d statuses named %s within %s", s.statuses, name(s.Struck), n.within)})
			} else if len(v.Evidence) < keptViolations {
				v.note("%s: %s after %s", name(s.Struck), s.namedAs, ms(time.Duration(s.namedAt-s.Bit)))
			}
		}
		return v.end(sprint("no fault did harm for %s while a status could be read", n.within))
	}
}
