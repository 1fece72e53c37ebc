package manager

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"holdfast/client"
	"holdfast/fsm"
)

// modelStep is a step of a job file that a user keeps editing.
type modelStep struct {
	version   int
	array     bool
	reads     []int // earlier steps; an array reads an array element by element
	temporary bool
}

type modelFile struct {
	steps   []modelStep
	samples []string
}

func drawFile(t *rapid.T) modelFile {
	f := modelFile{steps: make([]modelStep, rapid.IntRange(2, 4).Draw(t, "steps")), samples: []string{"a", "b"}}
	for i := range f.steps {
		s := &f.steps[i]
		s.array = rapid.IntRange(0, 3).Draw(t, "array") > 0
		s.temporary = rapid.Bool().Draw(t, "temporary")
		for earlier := range i {
			if rapid.IntRange(0, 2).Draw(t, "reads") > 0 {
				s.reads = append(s.reads, earlier)
			}
		}
	}
	return f
}

func (f modelFile) edited(t *rapid.T) modelFile {
	f.steps, f.samples = slices.Clone(f.steps), slices.Clone(f.samples)
	s := &f.steps[rapid.IntRange(0, len(f.steps)-1).Draw(t, "step")]
	switch rapid.SampledFrom([]string{"nothing", "command", "temporary", "reads", "append", "remove", "sample"}).Draw(t, "edit") {
	case "command":
		s.version = 1 - s.version
	case "temporary":
		s.temporary = !s.temporary
	case "reads":
		s.reads = s.reads[min(1, len(s.reads)):]
	case "append":
		f.samples = append(f.samples, "c")
	case "remove":
		f.samples = f.samples[:max(1, len(f.samples)-1)]
	case "sample":
		f.samples[0] += "'"
	}
	return f
}

func (f modelFile) isTemporary(i int) bool {
	return f.steps[i].temporary && slices.ContainsFunc(f.steps, func(s modelStep) bool { return slices.Contains(s.reads, i) })
}

func (f modelFile) command(i int) []string {
	return []string{fmt.Sprint("s", i), fmt.Sprint("v", f.steps[i].version)}
}

func (f modelFile) specs() (specs []client.StepSpec) {
	for i, s := range f.steps {
		spec := step(fmt.Sprint("s", i), nil)
		spec.Command, spec.Outputs, spec.TemporaryOutputs = f.command(i), []string{spec.Name + ".out"}, f.isTemporary(i)
		if s.array {
			spec.Lines = f.samples
		}
		for _, source := range s.reads {
			spec.InputsFrom = append(spec.InputsFrom, fmt.Sprint("s", source))
			if s.array && f.steps[source].array {
				spec.AfterEach = append(spec.AfterEach, fmt.Sprint("s", source))
			}
		}
		specs = append(specs, spec)
	}
	return specs
}

func (f modelFile) size(i int) int {
	if f.steps[i].array {
		return len(f.samples)
	}
	return 1
}

// fresh returns what an element computes in a job that reuses nothing.
func (f modelFile) fresh(i, position int) string {
	s, line := f.steps[i], ""
	var inputs []string
	for _, source := range s.reads {
		for at := range f.size(source) {
			if !s.array || !f.steps[source].array || at == position {
				inputs = append(inputs, f.fresh(source, at))
			}
		}
	}
	if s.array {
		line = f.samples[position]
	}
	return describeWork(f.command(i), position, line, inputs)
}

// reuseWalk submits edits of a job file, each reusing some earlier job.
type reuseWalk struct {
	*pipelineRig
	files  map[fsm.JobID]modelFile
	backup []byte
}

func (w *reuseWalk) anyJob(t *rapid.T) fsm.JobID {
	jobs := fsm.Jobs.List(w.state, "")
	if len(jobs) == 0 {
		t.Skip("no job")
	}
	return jobs[rapid.IntRange(0, len(jobs)-1).Draw(t, "job")].ID
}

func anyTask(t *rapid.T, tasks []*fsm.TaskView) *fsm.TaskView {
	if len(tasks) == 0 {
		t.Skip("no task")
	}
	return tasks[rapid.IntRange(0, len(tasks)-1).Draw(t, "task")]
}

func drawExitCode(t *rapid.T) int32 {
	return rapid.SampledFrom([]int32{0, 0, 0, 0, 0, 1}).Draw(t, "code")
}

func (w *reuseWalk) submit(f modelFile, reuse fsm.JobID) {
	id, _, err := w.trySubmit(reuse, f.specs()...)
	if err != nil && w.store.CheckQuota(testNamespace, 64<<10) != nil {
		return // its lines did not fit
	}
	w.ok(err)
	w.files[id] = f
}

func (w *reuseWalk) Reuse(t *rapid.T) {
	earlier := w.anyJob(t)
	w.submit(w.files[earlier].edited(t), earlier)
}

func (w *reuseWalk) Retry(t *rapid.T) {
	j := w.job(w.anyJob(t))
	c := fsm.RerunJob{ID: j.ID, Unsuccessful: rapid.Bool().Draw(t, "unsuccessful")}
	if !c.Unsuccessful {
		c.Steps = []int{rapid.IntRange(0, len(j.Steps)-1).Draw(t, "step")}
		c.Positions = rapid.SampledFrom([][]int{nil, {0}, {1}}).Draw(t, "positions")
	}
	_, _ = w.state.Propose(w.t.Context(), "test", fsm.CmdRerunJob, c) // there may be nothing to retry
}

func (w *reuseWalk) Backup(*rapid.T) {
	var backup bytes.Buffer
	snapshot := w.state.Snapshot()
	defer snapshot.Release()
	_, err := snapshot.WritePortable(&backup)
	w.ok(err)
	w.backup = backup.Bytes()
}

func (w *reuseWalk) Restore(t *rapid.T) {
	if w.backup == nil {
		t.Skip("no backup")
	}
	var merged bytes.Buffer
	w.ok(w.state.MergePortable(bytes.NewReader(w.backup), &merged))
	w.ok(w.state.Restore(&merged))
	w.restartWorker()
}

// Check compares each result with that of a fresh job. A result may be missing only if it is temporary.
func (w *reuseWalk) Check(t *rapid.T) {
	w.advance()
	for j := range fsm.Jobs.Scan(w.state, "", "") {
		f := w.files[j.ID]
		for i := range j.Steps {
			ref := fsm.StepRef{Job: j.ID, Step: i}
			for position, task := range fsm.JobTasks(w.state, ref, 0) {
				text, stored := w.output(ref, position)
				_, known := w.state.Task(task.ID)
				switch {
				case task.End != fsm.Succeeded:
				case !known || !stored && !f.isTemporary(i):
					t.Fatalf("%+v[%d] has lost the result of task %s", ref, position, task.ID)
				case stored && text != f.fresh(i, position):
					t.Fatalf("%+v[%d] has %s, but a fresh job has %s", ref, position, text, f.fresh(i, position))
				case stored && f.isTemporary(i) && j.State == fsm.Succeeded && !task.Reused && !w.isReused(task.ID):
					t.Fatalf("%+v[%d] still has its temporary output", ref, position)
				}
			}
		}
	}
}

func (w *reuseWalk) isReused(id fsm.TaskID) bool {
	return slices.ContainsFunc(fsm.Jobs.List(w.state, ""), func(j fsm.Job) bool { return slices.Contains(fsm.ReusedTasks(w.state, &j), id) })
}

// Whatever is edited, reused, retried, cancelled, deleted or restored, and however full the quota,
// no task lacks an input, every result equals that of a fresh job, and a retry completes a job.
func TestReuseModel(outer *testing.T) {
	rapid.Check(outer, func(t *rapid.T) {
		w := &reuseWalk{pipelineRig: newPipelineRig(outer), files: map[fsm.JobID]modelFile{}}
		w.fail = t
		w.submit(drawFile(t), 0)
		drain := func(t *rapid.T) { w.drain(func(*fsm.TaskView) int32 { return drawExitCode(t) }) }
		t.Repeat(map[string]func(*rapid.T){
			"reuse": w.Reuse, "reuse again": w.Reuse, "retry": w.Retry, "backup": w.Backup, "restore": w.Restore, "": w.Check,
			"drain": drain, "drain again": drain,
			"start":  func(t *rapid.T) { w.start(anyTask(t, w.advance())) },
			"end":    func(t *rapid.T) { w.end(anyTask(t, w.runningTasks()), drawExitCode(t)) },
			"delete": func(t *rapid.T) { _ = w.deleteJob(w.anyJob(t)) }, // it may be unfinished
			"cancel": func(t *rapid.T) {
				_, _ = w.state.Propose(outer.Context(), "test", fsm.CmdCancelJob, fsm.JobRef{ID: w.anyJob(t)}) // or finished
			},
			"quota": func(t *rapid.T) { w.setQuota(rapid.SampledFrom([]string{"3MiB", "12MiB", "0B"}).Draw(t, "quota")) },
		})
		w.setQuota("0B")
		succeed := func(*fsm.TaskView) int32 { return 0 }
		w.drain(succeed)
		for j := range fsm.Jobs.Scan(w.state, "", "") {
			if j.State != fsm.Succeeded {
				w.state.Must(fsm.CmdRerunJob, fsm.RerunJob{ID: j.ID, Unsuccessful: true})
				w.drain(succeed)
			}
			again, preview := w.run(j.ID, w.files[j.ID].specs()...)
			w.files[again] = w.files[j.ID]
			if slices.ContainsFunc(preview.Steps, func(s client.StepPreview) bool { return s.Reused < s.Total }) {
				t.Fatalf("without an edit, job %s would run %+v", j.ID, preview.Steps)
			}
		}
		w.Check(t)
	})
}
