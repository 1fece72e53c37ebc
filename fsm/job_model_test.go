package fsm

import (
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"holdfast/chaos/suite"
)

// element names one task of a job, whichever task currently stands for it.
type element struct {
	step     StepRef
	position int
}

// jobWalk drives two jobs, of which the second may need the first. Its model knows no
// pages, cursors or counters, only which results each result was computed from.
type jobWalk struct {
	*rig
	results map[element]TaskID            // of the successes that still count
	sawOf   map[TaskID]map[element]TaskID // the results that a task started with
	updates map[StepRef]UpdateJob         // the latest of each step
	groups  map[joinOf][2][]int32         // of a step and its source, if they have keys
}

type joinOf struct{ step, source StepRef }

const modelSize = 3

func (w *jobWalk) drawPlan(t *rapid.T, other JobID) JobPlan {
	r := w.rig
	steps := make([]StepPlan, rapid.IntRange(1, 3).Draw(t, "steps"))
	for i := range steps {
		steps[i] = r.step(string(rune('a'+i)), modelSize)
		steps[i].MaxParallel = rapid.IntRange(0, 2).Draw(t, "max parallel")
		steps[i].MaxFailures = rapid.SampledFrom([]int{0, 0, 2}).Draw(t, "max failures")
		var candidates []Need
		for later := i + 1; later < len(steps); later++ {
			candidates = append(candidates, Need{Step: later})
		}
		if other != 0 {
			candidates = append(candidates, Need{Job: other})
		}
		for _, n := range candidates {
			kind := rapid.SampledFrom([]string{"none", "success", "any", "each", "keys"}).Draw(t, "need")
			n.Any = kind == "any"
			n.Each = kind == "each" || kind == "keys"
			if kind == "keys" {
				theirs := rapid.SliceOfN(rapid.Int32Range(0, modelSize), modelSize, modelSize).Draw(t, "source's groups")
				theirs[0] = max(theirs[0], 1)
				needed := slices.DeleteFunc(slices.Clone(theirs), func(group int32) bool { return group == 0 })
				own := rapid.SliceOfN(rapid.SampledFrom(needed), modelSize, modelSize).Draw(t, "groups")
				steps[i].KeyColumns = []string{"K"}
				steps[i].Joins = append(steps[i].Joins, NewJoin(n.Source(), own, theirs))
				w.groups[joinOf{StepRef{other + 1, i}, n.Source()}] = [2][]int32{own, theirs}
			}
			if kind != "none" {
				steps[i].Needs = append(steps[i].Needs, n)
			}
		}
	}
	return planOf(steps...)
}

func elementOf(v *TaskView) element {
	return element{v.Shape.Step, (&StepPlan{Spec: v.SpecBytes}).Template().Element.Position}
}

// needed returns the elements that one needs.
func (w *jobWalk) needed(e element) (list []element) {
	for _, n := range w.job(e.step.Job).Plan.Steps[e.step.Step].Needs {
		job := e.step.Job
		if n.Job != 0 {
			job = n.Job
		}
		for step := range w.job(job).Steps {
			for position := range modelSize {
				wholeJob := n.Job != 0 && !n.Each
				partner := position == e.position
				if groups, keyed := w.groups[joinOf{e.step, n.Source()}]; keyed {
					partner = groups[0][e.position] == groups[1][position]
				}
				if (wholeJob || step == n.Step) && (!n.Each || partner) {
					list = append(list, element{StepRef{job, step}, position})
				}
			}
		}
	}
	return list
}

func (w *jobWalk) inputs(e element) map[element]TaskID {
	seen := map[element]TaskID{}
	for _, source := range w.needed(e) {
		if id, ok := w.results[source]; ok {
			seen[source] = id
		}
	}
	return seen
}

func (w *jobWalk) anyTask(t *rapid.T, state TaskState) *TaskView {
	tasks := w.s.List(Filter{States: []TaskState{state}})
	if len(tasks) == 0 {
		t.Skip("no task")
	}
	return tasks[rapid.IntRange(0, len(tasks)-1).Draw(t, "task")]
}

func (w *jobWalk) start(v *TaskView) {
	e := elementOf(v)
	if _, done := w.results[e]; done {
		w.t.Fatalf("%+v runs again although its result counts", e)
	}
	if !w.assign(v.ID, 1, "w") {
		w.t.Fatalf("task %s cannot start", v.ID)
	}
	w.sawOf[v.ID] = w.inputs(e)
}

func (w *jobWalk) end(v *TaskView, code int32) {
	w.report(v.ID, 1, "w", AttemptResult{Reason: EndExit, ExitCode: code})
	if code == 0 {
		w.results[elementOf(v)] = v.ID
	}
}

func (w *jobWalk) Start(t *rapid.T) { w.start(w.anyTask(t, Queued)) }

func (w *jobWalk) End(t *rapid.T) {
	w.end(w.anyTask(t, Running), rapid.SampledFrom([]int32{0, 0, 1}).Draw(t, "code"))
}

// Drain runs all that can run, so that walks reach finished jobs.
func (w *jobWalk) Drain(t *rapid.T) {
	w.drain(func() int32 { return rapid.SampledFrom([]int32{0, 0, 0, 1}).Draw(t, "code") })
}

func (w *jobWalk) drain(code func() int32) {
	for {
		for _, v := range w.s.List(Filter{States: []TaskState{Running}}) {
			w.end(v, code())
		}
		queued := w.advanceJobs()
		if len(queued) == 0 {
			return
		}
		w.start(queued[0])
	}
}

func anyJob(t *rapid.T) JobID { return JobID(rapid.IntRange(1, 2).Draw(t, "job")) }

func (w *jobWalk) Cancel(t *rapid.T) { w.do(CmdCancelJob, JobRef{anyJob(t)}) }

func (w *jobWalk) Rerun(t *rapid.T) {
	c := RerunJob{ID: anyJob(t), Unsuccessful: rapid.Bool().Draw(t, "unsuccessful")}
	if !c.Unsuccessful {
		c.Steps = []int{rapid.IntRange(0, len(w.job(c.ID).Steps)-1).Draw(t, "step")}
		c.Positions = rapid.SampledFrom([][]int{nil, {0}, {1}, {0, 2}}).Draw(t, "positions")
	}
	w.rerun(c)
}

// rerun applies a command as the API does, and checks that it drops what it selects,
// and no result that needs nothing.
func (w *jobWalk) rerun(c RerunJob) {
	if w.do(CmdRerunJob, c).Code != OK {
		return
	}
	if c.ID == 1 && w.job(2).State != Failed && w.job(2).State != Cancelled {
		w.do(CmdRerunJob, RerunJob{ID: 2})
	}
	for e, id := range w.results {
		selected := e.step.Job == c.ID && slices.Contains(c.Steps, e.step.Step) && (c.Positions == nil || slices.Contains(c.Positions, e.position))
		dropped := FindJobTask(w.s, e.step, e.position).ID != id
		if selected && !dropped || dropped && !selected && len(w.needed(e)) == 0 {
			w.t.Fatalf("%+v dropped %+v: %v", c, e, dropped)
		}
		if dropped {
			delete(w.results, e)
		}
	}
}

func (w *jobWalk) Update(t *rapid.T) {
	c := UpdateJob{
		ID: anyJob(t), Steps: []int{0}, RunTimeout: time.Duration(rapid.IntRange(1, 3).Draw(t, "hours")) * time.Hour,
		Priority: new(rapid.Uint8Range(0, 2).Draw(t, "priority")), MaxParallel: new(rapid.IntRange(0, 2).Draw(t, "max parallel")),
	}
	want := OK
	if w.job(c.ID).Steps[0].State.Terminal() {
		want = CodeConflict
	}
	if got := w.do(CmdUpdateJob, c); got.Code != want {
		t.Fatalf("%+v: %+v", c, got)
	}
	if want == OK {
		w.updates[StepRef{c.ID, 0}] = c
	}
}

func (w *jobWalk) Check(t *rapid.T) {
	w.advanceJobs()
	active, queued := map[StepRef]int{}, map[StepRef]int{}
	for _, v := range w.s.List(Filter{States: []TaskState{Queued, Running}}) {
		e := elementOf(v)
		if FindJobTask(w.s, e.step, e.position).ID != v.ID {
			t.Fatalf("task %s goes on, but no longer counts", v.ID)
		}
		active[e.step]++
		if v.State == Queued {
			queued[e.step]++
		}
		c, updated := w.updates[e.step]
		inSpec := (&StepPlan{Spec: v.SpecBytes}).Template().Shape
		if updated && (v.Shape.Priority != *c.Priority || v.Shape.RunTimeout != c.RunTimeout || inSpec.RunTimeout != c.RunTimeout) {
			t.Fatalf("task %s has %+v after %+v", v.ID, v.Shape, c)
		}
	}
	for j := range Jobs.Scan(w.s, "", "") {
		for i, s := range j.Steps {
			ref, limit := StepRef{j.ID, i}, j.Plan.Steps[i].MaxParallel
			if s.Active != active[ref] || s.Succeeded != w.succeeded(ref) || limit > 0 && s.Active > limit && queued[ref] > 0 {
				t.Fatalf("%+v is %+v with %d unfinished tasks, %d results and the limit %d", ref, s, active[ref], w.succeeded(ref), limit)
			}
		}
	}
	for e, id := range w.results {
		if w.job(e.step.Job).State == Succeeded && !maps.Equal(w.sawOf[id], w.inputs(e)) {
			t.Fatalf("the job succeeded, but %+v was computed from %v, not %v", e, w.sawOf[id], w.inputs(e))
		}
	}
}

func (w *jobWalk) succeeded(step StepRef) (n int) {
	for e := range w.results {
		if e.step == step {
			n++
		}
	}
	return n
}

// Whatever is retried, restarted, updated or cancelled, a job that has succeeded holds
// only results that were computed from the current ones, and a retry can complete it.
// guards P9
func TestJobModel(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	rapid.Check(t, func(t *rapid.T) {
		r := newJobRig(t, Limits{})
		w := &jobWalk{rig: r, results: map[element]TaskID{}, sawOf: map[TaskID]map[element]TaskID{}, updates: map[StepRef]UpdateJob{}}
		w.groups = map[joinOf][2][]int32{}
		r.ok(CmdSubmitJob, SubmitJob{Plan: w.drawPlan(t, 0)})
		r.ok(CmdSubmitJob, SubmitJob{Plan: w.drawPlan(t, 1)})
		t.Repeat(map[string]func(*rapid.T){
			"start": w.Start, "end": w.End, "drain": w.Drain, "cancel": w.Cancel,
			"rerun": w.Rerun, "rerun2": w.Rerun, "update": w.Update, "": w.Check,
		})
		succeed := func() int32 { return 0 }
		for id := JobID(1); id <= 2; id++ {
			w.drain(succeed)
			w.rerun(RerunJob{ID: id, Unsuccessful: true})
			w.drain(succeed)
			if j := w.job(id); j.State != Succeeded {
				t.Fatalf("a retry left %+v", j)
			}
		}
		w.Check(t)
		replay(t, r, rapid.IntRange(0, len(r.log)).Draw(t, "cut"))
	})
}

func TestRerunOfOneElementLeavesTheOthers(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 4), r.step("each", 4, Need{Each: true}))})
	r.runTask(1, 1)
	r.runTask(2, 1)
	r.runTask(3, 0)
	r.assign(4, 1, "w")
	r.runTask(r.advanceJobs()[0].ID, 0)
	r.ok(CmdRerunJob, RerunJob{ID: 1, Steps: []int{0}, Positions: []int{0}})
	queued, steps := r.advanceJobs(), r.job(1).Steps
	if len(queued) != 1 || elementOf(queued[0]) != (element{StepRef{1, 0}, 0}) || r.task(4).State != Running {
		t.Fatalf("queued %+v, task 4 is %s", queued, r.task(4).State)
	}
	if steps[0].Failed != 1 || steps[0].FirstLoss != "task t2 (index 1) exited with code 1" || steps[1].Succeeded != 1 {
		t.Errorf("%+v", steps)
	}
	r.ok(CmdCancelJob, JobRef{1})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(StepPlan{Name: "a", Spec: spec(t, "a"), Array: []IndexRange{{Count: 9, Stride: 1}}, MaxParallel: 1})})
	r.ok(CmdCancelJob, JobRef{2})
	if got := r.do(CmdRerunJob, RerunJob{ID: 2, Steps: []int{0}, Positions: []int{0}}); got.Code != CodeConflict {
		t.Errorf("one element would start the rest of a cancelled array: %+v", got)
	}
}
