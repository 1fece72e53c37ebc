package worker_test

import (
	"slices"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker/protocol"
)

var instant = program{cpuMillis: 1000, runs: 5 * time.Millisecond}

// tasksIn lists what a user sees.
func (w *world) tasksIn(states ...fsm.TaskState) []*fsm.TaskView {
	return w.state().List(fsm.Filter{States: states})
}

// awaitEarly returns once some node has many early tasks.
func (w *world) awaitEarly() {
	w.Await(time.Minute, "tasks are early", func() bool { return w.state().PlanView(0, 0).Early >= 20 })
}

// countStarts counts the commands that have started, and the early ones among them.
func (w *world) countStarts() (all, early int) {
	w.locked(func() { all, early = len(w.runs), len(w.wasEarly) })
	return all, early
}

// wantFirstAttempts expects all work to succeed without a trace of a return.
func (w *world) wantFirstAttempts() {
	w.expect(5*time.Minute, w.pendingWork)
	for _, v := range w.tasksIn(fsm.Succeeded) {
		if full, _ := w.state().Task(v.ID); v.Attempt != 1 || len(full.Past) > 0 {
			w.t.Fatalf("%s has succeeded in attempt %d, after %+v", v.ID, v.Attempt, full.Past)
		}
	}
}

// startsWithin waits for a task to leave the queue.
func (w *world) startsWithin(limit time.Duration, id fsm.TaskID) {
	w.Await(limit, id.String()+" starts", func() bool {
		v, _ := w.state().Task(id)
		return v.State != fsm.Queued
	})
}

func TestEarlyTaskScenarios(t *testing.T) {
	one, two := []machine{{cpus: 2}}, []machine{{cpus: 2}, {cpus: 2}}
	for _, c := range []struct {
		name     string
		machines []machine
		play     func(*world)
	}{
		{"most of a short array is early, and no more run than fit", two, func(w *world) {
			w.submitArray(instant, 3000, 0)
			w.Await(time.Minute, "the array has ended", func() bool {
				if running := len(w.tasksIn(fsm.Running)); running > 4 || w.Book.Live() > 4 {
					w.t.Fatalf("%d tasks look running, and %d run", running, w.Book.Live())
				}
				return w.pendingWork() == ""
			})
			if all, early := w.countStarts(); early < all*8/10 {
				w.t.Errorf("%d of %d tasks were early", early, all)
			}
			w.wantFirstAttempts()
		}},
		{"long tasks are never early", one, func(w *world) {
			w.submitArray(program{cpuMillis: 1000, runs: 150 * time.Millisecond}, 100, 0)
			w.wantFirstAttempts()
			if _, early := w.countStarts(); early > 0 {
				w.t.Errorf("%d tasks were early", early)
			}
		}},
		{"one slot keeps the order", []machine{{cpus: 1}}, func(w *world) {
			slow := instant
			slow.slowEvery = 150
			w.submitArray(slow, 500, 0)
			w.wantFirstAttempts()
			for i, key := range w.order {
				if key != (protocol.Key{Task: w.order[0].Task + fsm.TaskID(i), Attempt: 1}) {
					w.t.Fatalf("start %d was %v", i, key)
				}
			}
		}},
		{"the slots of a node keep the order after failures", []machine{{cpus: 4}}, func(w *world) {
			failing := instant
			failing.failsEvery = 150
			w.submitArray(failing, 1000, 0)
			w.expect(time.Minute, w.pendingWork)
			firsts := slices.DeleteFunc(slices.Clone(w.order), func(key protocol.Key) bool { return key.Attempt > 1 })
			for i, key := range firsts {
				if ahead := int(key.Task-firsts[0].Task) - i; ahead > 8 {
					w.t.Fatalf("%v has overtaken %d tasks", key, ahead)
				}
			}
		}},
		{"a slow task looks running, and holds up nothing", []machine{{cpus: 1}, {cpus: 1}}, func(w *world) {
			slow := instant
			slow.slowEvery = 300
			w.submitArray(slow, 400, 0)
			w.Await(slowRun-500*time.Millisecond, "all but the slow task have ended", func() bool { return len(w.tasksIn(fsm.Succeeded)) == 399 })
			if running := w.tasksIn(fsm.Running); len(running) != 1 {
				w.t.Errorf("%d tasks look running", len(running))
			}
			w.wantFirstAttempts()
		}},
		{"more urgent work comes next", one, func(w *world) {
			w.submitArray(instant, 3000, 0)
			w.awaitEarly()
			spec := w.specOf(program{cpuMillis: 1000, runs: time.Second})
			spec.Shape.Priority = 90
			id := w.submit(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: spec.Shape, Spec: w.encode(spec)}}})
			w.startsWithin(50*time.Millisecond, id)
			w.wantFirstAttempts()
		}},
		{"a task for the whole node is not starved", one, func(w *world) {
			w.submitArray(instant, 8000, 0)
			w.awaitEarly()
			spec := w.specOf(program{cpuMillis: 2000, runs: time.Second})
			spec.Shape.Priority = 90
			id := w.submit(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: spec.Shape, Spec: w.encode(spec)}}})
			w.startsWithin(7*time.Second, id)
		}},
		{"two users share the node", one, func(w *world) {
			w.submitArray(instant, 4000, 0)
			w.awaitEarly()
			spec := w.specOf(instant)
			step := fsm.StepPlan{Name: "a", Spec: w.encode(spec), Array: []fsm.IndexRange{{Count: 4000, Stride: 1}}}
			before := len(w.tasksIn(fsm.Succeeded))
			w.DoAs("other", w.Leader(), fsm.CmdSubmitJob, fsm.SubmitJob{Plan: fsm.JobPlan{Namespace: fsm.DefaultNamespace, Steps: []fsm.StepPlan{step}}})
			time.Sleep(5 * time.Second)
			theirs := len(w.state().List(fsm.Filter{Owner: "other", States: []fsm.TaskState{fsm.Succeeded}}))
			if ours := len(w.tasksIn(fsm.Succeeded)) - before - theirs; min(ours, theirs) < max(ours, theirs)*7/10 {
				w.t.Errorf("the users have run %d and %d tasks", ours, theirs)
			}
		}},
		{"a hold stops the array at once", one, func(w *world) {
			id := w.submitArray(instant, 1000, 0)
			w.awaitEarly()
			w.update(fsm.UpdateJob{ID: id, Held: new(true)})
			time.Sleep(10 * time.Millisecond)
			before, _ := w.countStarts()
			time.Sleep(time.Second)
			if after, _ := w.countStarts(); after != before {
				w.t.Errorf("%d tasks have started during the hold", after-before)
			}
			w.update(fsm.UpdateJob{ID: id, Held: new(false)})
			w.wantFirstAttempts()
		}},
		{"a lower max_parallel holds at once", []machine{{cpus: 4}}, func(w *world) {
			id := w.submitArray(instant, 1000, 0)
			w.awaitEarly()
			w.update(fsm.UpdateJob{ID: id, MaxParallel: new(1)})
			time.Sleep(20 * time.Millisecond)
			w.Await(time.Minute, "the array has ended", func() bool {
				if live := w.Book.Live(); live > 1 {
					w.t.Fatalf("%d tasks run", live)
				}
				return w.pendingWork() == ""
			})
		}},
		{"a lower quota holds", []machine{{cpus: 4}}, func(w *world) {
			w.submitArray(instant, 4000, 0)
			w.awaitEarly()
			w.Do(w.Leader(), fsm.CmdPutNamespace, fsm.PutNamespace{Name: fsm.DefaultNamespace, Update: true, Quota: fsm.Quota{CPUMillis: 1000}})
			time.Sleep(1200 * time.Millisecond)
			for range 100 {
				time.Sleep(7 * time.Millisecond)
				if live := w.Book.Live(); live > 1 {
					w.t.Fatalf("%d tasks run", live)
				}
			}
		}},
		{"a lost node costs only its running tasks an attempt", two, func(w *world) {
			w.locked(func() { w.interrupted = true })
			w.submitArray(instant, 2000, 0)
			w.awaitEarly()
			time.Sleep(time.Second)
			w.Crash(1)
			w.expect(5*time.Minute, w.pendingWork)
			lost := 0
			for _, v := range w.tasksIn(fsm.Succeeded) {
				lost += int(v.Lost + v.Failures)
			}
			if lost > 2 {
				w.t.Errorf("%d attempts count against their tasks", lost)
			}
		}},
		{"elections repeat nothing", two, func(w *world) {
			slow := instant
			slow.slowEvery = 400
			w.submitArray(slow, 2000, 0)
			for i := range 12 {
				time.Sleep(time.Duration(170+13*i) * time.Millisecond)
				w.Lead((i + 1) % 2)
				w.Depose(i % 2)
			}
			w.wantFirstAttempts()
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			for v, example := range runWorld(t, fsm.FeatureLevel, c.machines, c.play) {
				t.Errorf("%s: %s", v, example)
			}
		})
	}
}
