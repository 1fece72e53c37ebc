package fsm

import "slices"

// UnmetNeed is a need that has ended without being met.
type UnmetNeed struct {
	Need
	State TaskState // 0 if it is no longer retained
}

// UnmetNeeds returns the needs for which a retry would cancel a finished step's tasks again.
func (s *State) UnmetNeeds(j *Job, step int) (unmet []UnmetNeed) {
	progress := &j.Steps[step]
	if !progress.State.Terminal() || progress.State == Succeeded {
		return nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	check := func(n Need) {
		if state := s.m.stateOfNeed(j, n); !n.metBy(state) && (state == 0 || state.Terminal()) {
			unmet = append(unmet, UnmetNeed{n, state})
		}
	}
	for _, n := range progress.Waits {
		check(n)
	}
	for _, n := range j.Plan.Steps[step].Needs {
		n.Role = ""
		listed := slices.ContainsFunc(unmet, func(u UnmetNeed) bool { return u.Need == n })
		if n.Each && progress.Cancelled > 0 && !listed {
			check(n)
		}
	}
	return unmet
}
