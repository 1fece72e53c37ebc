package scenario

import "slices"

// possible are the tiers that have a fault of the scenario, or all if it has
// none.
func (s *Scenario) possible() []Tier {
	if s.shapesHosts() {
		return []Tier{Live}
	}
	steps := s.Steps()
	return slices.DeleteFunc(slices.Clone(everywhere), func(t Tier) bool {
		return len(steps) > 0 && !slices.ContainsFunc(steps, func(step Step) bool { return step.Has(t) })
	})
}

func kinds(steps []Step) (names []string) {
	for _, step := range steps {
		names = append(names, step.Fault)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Lacks are the scenario's faults that a tier does not have: there the run does
// without them, and says so.
func (s *Scenario) Lacks(t Tier) []string {
	return without(s.Steps(), func(step Step) bool { return step.Has(t) })
}

// Left are the kinds of the scenario's faults that a tier does have.
func (s *Scenario) Left(t Tier) []string {
	return kinds(slices.DeleteFunc(s.Steps(), func(step Step) bool { return !step.Has(t) }))
}

// without names what is lost of steps where only some of them can be done.
func without(steps []Step, can func(Step) bool) (not []string) {
	left := kinds(slices.DeleteFunc(slices.Clone(steps), func(step Step) bool { return !can(step) }))
	for _, step := range steps {
		switch {
		case can(step):
		case slices.Contains(left, step.Fault): // it can be done, but not there
			not = append(not, step.Fault+" on "+step.On.String())
		default:
			not = append(not, step.Fault)
		}
	}
	slices.Sort(not)
	return slices.Compact(not)
}

// FaultsOf names the faults that there are on a tier, as a run's history calls it:
// T0 is the simulation, T3 a real cluster.
func FaultsOf(tier string) (names []string) {
	t := Live
	switch tier {
	case "T0":
		t = Sim
	case "T3":
		t = Gameday
	}
	for _, f := range Faults {
		if slices.Contains(f.Tiers, t) {
			names = append(names, f.Name)
		}
	}
	return names
}

// Only leaves out the steps that cannot be done, and names them. The random ones
// are drawn from the others; no more need to bite than are left under a seed.
func (s *Scenario) Only(can func(Step) bool, seed uint64) (not []string) {
	left := func(steps []Step) []Step {
		return slices.DeleteFunc(slices.Clone(steps), func(step Step) bool { return !can(step) })
	}
	not = without(s.Steps(), can)
	s.Schedule = left(s.Schedule)
	if s.Random != nil {
		r := *s.Random
		if r.Pick = left(r.Pick); len(r.Pick) > 0 {
			s.Random = &r
		} else {
			s.Random = nil
		}
	}
	s.trim(seed)
	return not
}

// Has reports whether a tier has the step's fault, where it aims. No guardian
// strikes while another node is down, so that a game day has single nodes only.
func (s Step) Has(t Tier) bool {
	f, _ := Find(s.Fault)
	return slices.Contains(f.Tiers, t) && (t != Gameday || slices.Contains([]string{Leader, Follower, Holder, One, Any}, s.On.Role))
}

// Ordered reports whether the step can be done on a real cluster, by an order.
func (s Step) Ordered() bool { return s.Has(Gameday) }

// Simulated reports whether the simulation has the step's fault.
func (s Step) Simulated() bool { return s.Has(Sim) }

// Rootless reports whether the step can be done on real processes without root:
// then nodes run no tasks, a relay stands for the switch, which clients go past,
// and there are no file systems or cgroups of their own.
func (s Step) Rootless() bool {
	f, _ := Find(s.Fault)
	switch {
	case !s.Has(Live), s.On.Role == Holder, f.Group == "worker", s.With["moment"] == "report":
		return false
	case slices.Contains(f.Needs, NeedSwitch):
		return f.Group == "network" && f.Name != "cut-clients"
	}
	return len(f.Needs) == 0 || f.Needs[0] == NeedBuild
}

// trim fits what hangs on the steps to those that are left.
func (s *Scenario) trim(seed uint64) {
	least := 0
	if s.Random != nil { // a seed that draws nothing proves nothing
		least = min(1, s.Bounds.MinBites)
	}
	s.Bounds.MinBites = max(least, min(s.Bounds.MinBites, len(s.Plan(seed))))
	possible := s.possible()
	s.Tiers = slices.DeleteFunc(slices.Clone(s.Tiers), func(t Tier) bool { return !slices.Contains(possible, t) })
}

// Has reports whether the scenario runs on a tier.
func (s *Scenario) Has(t Tier) bool { return slices.Contains(s.Tiers, t) }
