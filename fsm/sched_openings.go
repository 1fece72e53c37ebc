package fsm

import (
	"cmp"
	"slices"
)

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
			if slices.ContainsFunc(workers, func(w WorkerView) bool { return w.HasRoom(shape) && w.Suits(shape) }) {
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
