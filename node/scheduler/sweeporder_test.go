package scheduler_test

import (
	"fmt"
	"testing"
	"time"

	"holdfast/fsm"
)

// simulateSweep plays at several priorities on two CPUs, with three kinds of ann's tasks that take one each.
func simulateSweep(t *testing.T, play func(r *rig, command, item, spare job)) {
	for _, priority := range []uint8{0, fsm.DefaultPriority, fsm.DefaultPriority + 1, 100} {
		kind := func(sweep, preemptible bool) job {
			return job{size: size{cpuMillis: 1000, memoryBytes: 1 << 20}, user: "ann", change: func(s *fsm.Spec) {
				s.Shape.Priority, s.Shape.Sweep, s.Shape.Preemptible = priority, sweep, preemptible
			}}
		}
		t.Run(fmt.Sprint(priority), func(t *testing.T) {
			simulate(t, []size{{2000, 1 << 30, 0}}, func(r *rig) { play(r, kind(false, false), kind(true, false), kind(false, true)) })
		})
	}
}

func TestSweepPreemptsAndLetsItsOwnerPass(t *testing.T) {
	simulateSweep(t, func(r *rig, command, item, spare job) {
		foreign := spare
		foreign.user = "bob"
		r.submit(spare, foreign)
		items := r.submit(item, item, item)
		r.pass(time.Minute)
		if items[0].node == "" || items[1].node == "" {
			r.t.Fatal("the sweep waits for preemptible tasks")
		}
		next := r.submit(command)[0]
		r.end(items[0])
		if next.node == "" {
			r.t.Fatal("the owner's command waits for the sweep")
		}
		r.end(next)
		if items[2].node == "" {
			r.t.Error("the rest of the sweep waits")
		}
	})
}

func TestSweepKeepsItsFairShare(t *testing.T) {
	simulateSweep(t, func(r *rig, rival, item, _ job) {
		rival.user = "bob"
		theirs := r.submit(rival, rival, rival)
		ours := r.submit(item)[0]
		r.end(theirs[0])
		if ours.node == "" {
			r.t.Error("the sweep waits for all of another user's tasks")
		}
	})
}

func TestSweepDoesNotStarveALargerCommand(t *testing.T) {
	simulateSweep(t, func(r *rig, command, item, _ job) {
		item.duration = 10 * time.Second
		for range 40 {
			r.submit(item)
			r.pass(time.Second)
		}
		command.cpuMillis = 2000
		large := r.submit(command)[0]
		r.pass(time.Minute)
		if large.node == "" {
			r.t.Error("the items keep overtaking the command")
		}
	})
}
