package scheduler_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/scheduler"
)

func gang(members uint8, each size, changes ...func(*fsm.Spec)) job {
	return job{size: each, change: func(s *fsm.Spec) {
		s.Shape.Gang.Size = members
		for _, change := range changes {
			change(s)
		}
	}}
}

func onePerNode(s *fsm.Spec) { s.Shape.Sharing = fsm.Shared }
func spread(s *fsm.Spec)     { s.Shape.Placement = fsm.Spread }
func lends(s *fsm.Spec)      { s.Shape.Preemptible = true }

// expectMembers takes the last digits of a gang's nodes in order, or "" for one that waits.
func (r *rig) expectMembers(want string, task *run) {
	r.t.Helper()
	var digits []string
	if v, _ := r.state.Task(task.id); v.State == fsm.Running {
		for _, m := range v.Members {
			digits = append(digits, string(m.Node[len(m.Node)-1:]))
		}
	}
	slices.Sort(digits)
	if got := strings.Join(digits, ""); got != want {
		r.t.Errorf("the members are on the nodes %q, want %q", got, want)
	}
}

func TestGangPlacement(t *testing.T) {
	unequal := append(machines(1, 4, 0), machines(2, 2, 0)...)
	for name, c := range map[string]struct {
		nodes []size
		gang  job
		want  string
		why   string
	}{
		"members share nodes":      {unequal, gang(4, cpus(2)), "0012", ""},
		"but not in a Slurm job":   {unequal, gang(3, cpus(1), onePerNode), "012", ""},
		"spread puts them apart":   {append(machines(1, 64, 0), machines(2, 2, 0)...), gang(4, cpus(1), spread), "0012", ""},
		"each has its own devices": {machines(3, 8, 2), gang(4, gpus(1)), "0011", ""},
		"too few CPUs":             {unequal, gang(5, cpus(2)), "", "would fit only 4 of its 5 members"},
		"a node has no device":     {append(machines(1, 8, 2), machines(1, 2, 0)...), gang(3, gpus(1)), "", "2 of its 3 members; 1 lacks gpu"},
		"too few nodes":            {unequal, gang(4, cpus(1), onePerNode), "", "only 3 of its 4 members, each on its own node"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, c.nodes, func(r *rig) {
				r.expectMembers(c.want, r.submit(c.gang)[0])
				if c.why == "" {
					return
				}
				view, shape := r.state.PlanView(0, 0), c.gang.spec().Shape
				if why := scheduler.Explain(view, &shape); !strings.Contains(why, c.why) || scheduler.FitsWhenIdle(view, &shape) {
					t.Errorf("it waits because %q", why)
				}
				r.pass(time.Minute)
				r.expect("0", r.submit(job{size: cpus(4)})) // it holds nothing
			})
		})
	}
}

func TestQuotaCountsEveryMember(t *testing.T) {
	simulate(t, machines(2, 8, 0), func(r *rig) {
		r.setQuota("", fsm.Quota{CPUMillis: 5000})
		gangs := r.submit(times(2, gang(3, cpus(1)))...)
		r.expect("0-", gangs)
		r.end(gangs[0])
		r.expectMembers("000", gangs[1])
	})
}

func TestSmallTasksDoNotStarveAGang(t *testing.T) {
	for name, quota := range map[string]fsm.Quota{"on its nodes": {}, "in its quota": {CPUMillis: 6000}} {
		t.Run(name, func(t *testing.T) {
			nodes := machines(3, 2, 0)
			if quota.CPUMillis > 0 {
				nodes = machines(3, 16, 0)
			}
			simulate(t, nodes, func(r *rig) {
				r.setQuota("", quota)
				small := func(i int) job { return job{size: cpus(1), duration: time.Duration(20+i*7%13) * time.Second} }
				for i := range 6 {
					r.submit(small(i))
				}
				waiting := r.submit(gang(3, cpus(2), onePerNode))[0]
				for i := range 300 {
					r.submit(small(i))
				}
				r.pass(3 * time.Minute)
				r.expectMembers("012", waiting)
			})
		})
	}
}

func TestGangReservesNothingThatItCannotComplete(t *testing.T) {
	simulate(t, machines(3, 2, 0), func(r *rig) {
		service := r.submit(job{size: cpus(2)})[0]
		r.pass(time.Hour)
		waiting := r.submit(gang(3, cpus(2)))[0]
		r.pass(time.Minute)
		others := r.expect("12", r.submit(times(2, job{size: cpus(2)})...))
		for _, task := range append(others, service) {
			r.end(task)
		}
		r.expectMembers("012", waiting)
	})
}

func TestGangsNeverBlockEachOther(t *testing.T) {
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 0))
		simulate(t, append(machines(2, 4, 0), machines(3, 2, 0)...), func(r *rig) {
			var jobs []job
			for i := range 60 {
				j := job{size: cpus(1)}
				if i%2 == 0 {
					j = gang(uint8(2+random.IntN(4)), cpus(2), []func(*fsm.Spec){onePerNode, priority(50)}[random.IntN(2)])
				}
				j.user, j.arrival = string(rune('a'+random.IntN(3))), time.Duration(i)*time.Second
				j.duration = time.Duration(5+random.IntN(40)) * time.Second
				jobs = append(jobs, j)
			}
			for _, task := range r.replay(jobs) {
				if !task.ended {
					t.Errorf("seed %d: task %s has not run", seed, task.id)
				}
			}
		})
	}
}

func TestGangPreemptsOnAllItsNodes(t *testing.T) {
	for _, newLeader := range []bool{false, true} {
		simulate(t, machines(3, 2, 0), func(r *rig) {
			sweep := r.submit(times(20, job{size: cpus(1), change: lends, user: "other"})...)
			r.slowVictims = true
			waiting := r.submit(gang(2, cpus(2)))[0]
			if len(r.recalled) != 4 {
				t.Fatalf("it has %d victims", len(r.recalled))
			}
			for len(r.recalled) > 0 {
				r.expectMembers("", waiting)
				r.stopVictim()
				if newLeader {
					r.elect()
				}
				r.pass(2 * time.Second)
			}
			r.expectMembers("01", waiting)
			preemptions := 0
			for _, task := range sweep {
				preemptions += task.preemptions
			}
			if preemptions != 4 {
				t.Errorf("%d tasks were preempted", preemptions)
			}
		})
	}
}

func TestGangPreemptsNothingUnlessAllMembersWouldFit(t *testing.T) {
	simulate(t, machines(2, 2, 0), func(r *rig) {
		held := r.submit(job{size: cpus(2)}, job{size: cpus(2), change: lends})
		r.expectMembers("", r.submit(gang(2, cpus(2)))[0])
		r.pass(time.Minute)
		r.expect("01", held)
		if held[1].preemptions > 0 {
			t.Error("it has preempted in vain")
		}
	})
}

func TestGangReturnsToTheNodesOfItsFailureIfThereAreNoOthers(t *testing.T) {
	simulate(t, machines(2, 2, 0), func(r *rig) {
		task := r.submit(gang(2, cpus(2), func(s *fsm.Spec) { s.Shape.RetryLimit = 1 }))[0]
		r.report(task, fsm.EndSignal)
		if v, _ := r.state.Task(task.id); v.Attempt != 2 {
			t.Errorf("it is %s after attempt %d", v.State, v.Attempt)
		}
	})
}

func TestSpreadGangStaysApartAfterFailures(t *testing.T) {
	simulate(t, machines(3, 4, 0), func(r *rig) {
		task := r.submit(gang(2, cpus(1), spread, func(s *fsm.Spec) { s.Shape.RetryLimit = 5 }))[0]
		for attempt := uint32(1); attempt <= 5; attempt++ {
			if v, _ := r.state.Task(task.id); v.Attempt != attempt || v.Members[0].Node == v.Members[1].Node {
				t.Fatalf("attempt %d is on %v", v.Attempt, v.Members)
			}
			r.report(task, fsm.EndSignal)
		}
	})
}
