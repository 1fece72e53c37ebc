package manager

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/policy"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/lib/diskspace"
	"holdfast/node/internal/security/events"
	"holdfast/node/internal/security/keyring"
	"holdfast/node/internal/security/secrets"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/programs"
)

const testNamespace = fsm.DefaultNamespace

// failer is a *testing.T or a *rapid.T.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// pipelineRig is a rig with a real blob store, which plays the leader and a worker. A
// task's output is a text that lists all that the task was given.
type pipelineRig struct {
	*rig
	t           testing.TB
	fail        failer
	store       *blobs.Store
	incarnation uint64
	outputBytes func(step string) int64
	texts       map[string]string     // of outputs, by digest
	running     map[fsm.TaskID]string // what each task has computed
	programs    uint64                // what tasks record; 0 is measured again
	keyTable    string                // the latest that a task got
}

func newPipelineRig(t testing.TB) *pipelineRig {
	r := &pipelineRig{rig: newRig(t), t: t, fail: t, texts: map[string]string{}, outputBytes: func(string) int64 { return 1 << 20 }}
	h := r.Host
	h.AuditLog = r.state.AuditedHost().AuditLog
	h.Disk = diskspace.New(h.DataDir)
	h.Pipeline.DefineNamespaced("list-outputs", policy.Rule{Least: fsm.RoleSubmitter})
	r.ok(h.Build(events.Feature, keyring.Feature, secrets.Feature, attempt.Statuses, blobs.Feature, archive.Feature, programs.Feature, jobs.Feature))
	programs.Feature.Of(h).Root = t.TempDir()
	r.store = blobs.Feature.Of(h)
	r.store.Voters = func() []string { return []string{statetest.NodeID} }
	r.restartWorker()
	return r
}

func (r *pipelineRig) ok(err error) {
	r.fail.Helper()
	if err != nil {
		r.fail.Fatalf("%v", err)
	}
}

func (r *pipelineRig) restartWorker() {
	r.incarnation++
	r.running = map[fsm.TaskID]string{}
	r.state.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{
		ID: statetest.NodeID, Addr: "n:1", CPUMillis: 1_000_000, MemoryBytes: 1 << 40, Incarnation: r.incarnation, FeatureLevel: fsm.FeatureLevel,
	}})
}

func (r *pipelineRig) setQuota(size string) {
	r.state.Must(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{{Name: "storage.quota", JSON: `"` + size + `"`}}})
}

// wait lets time pass as in a running cluster, which leaves no gap.
func (r *pipelineRig) wait(d time.Duration) {
	r.state.Time = r.state.Time.Add(d)
	r.state.Must(fsm.CmdAcceptGap, fsm.AcceptGap{GapTo: r.state.Time.UnixNano()})
}

func (r *pipelineRig) job(id fsm.JobID) *fsm.Job {
	j, _ := fsm.Jobs.Get(r.state, id.Key())
	return &j
}

// trySubmit does what the API does, and checks the job against its preview.
func (r *pipelineRig) trySubmit(reuse fsm.JobID, steps ...client.StepSpec) (fsm.JobID, client.JobPreview, error) {
	spec := client.JobSpec{Steps: slices.Clone(steps)}
	if reuse != 0 {
		spec.Reuse = reuse.String()
	}
	plan, err := r.Plan(r.t.Context(), r.caller, &spec, "")
	if err != nil {
		return 0, client.JobPreview{}, err
	}
	compared, err := r.PlanReuse(r.t.Context(), r.caller, &spec, plan, "")
	if err != nil {
		return 0, client.JobPreview{}, err
	}
	preview := r.Preview(r.t.Context(), r.caller.Principal, plan, compared)
	preview.Warnings = append(preview.Warnings, r.Warnings(r.t.Context(), r.caller, plan)...)
	preview.Joins = r.Joins(r.caller, plan)
	result, err := r.state.Propose(r.t.Context(), r.caller.Principal, fsm.CmdSubmitJob, fsm.SubmitJob{Plan: *plan, Reuse: compared.Offer})
	r.ok(err)
	id := fsm.JobID(result.First)
	for i, s := range r.job(id).Steps {
		if s.Reused != preview.Steps[i].Reused {
			r.fail.Fatalf("step %d reuses %d tasks, but the preview was %+v", i, s.Reused, preview.Steps[i])
		}
	}
	return id, preview, nil
}

// run submits a job, and runs every task with success.
func (r *pipelineRig) run(reuse fsm.JobID, steps ...client.StepSpec) (fsm.JobID, client.JobPreview) {
	r.fail.Helper()
	id, preview, err := r.trySubmit(reuse, steps...)
	r.ok(err)
	r.drain(func(*fsm.TaskView) int32 { return 0 })
	if j := r.job(id); j.State != fsm.Succeeded {
		r.fail.Fatalf("job %s is %s: %+v", id, j.State, j.Steps)
	}
	return id, preview
}

func (r *pipelineRig) deleteJob(id fsm.JobID) error {
	j := r.job(id)
	origins := r.store.Origins(j)
	if _, err := r.state.Propose(r.t.Context(), "test", fsm.CmdDeleteJob, fsm.JobRef{ID: id}); err != nil {
		return err
	}
	r.ok(r.store.ReleaseJob(r.t.Context(), j))
	r.ok(r.store.ReleaseOrigins(r.t.Context(), testNamespace, origins))
	return nil
}

// advance plays the leader, and returns the queued tasks that are not held.
func (r *pipelineRig) advance() []*fsm.TaskView {
	for range 100 {
		r.ok(r.store.MakeSpaceForJobs(r.t.Context()))
		due, _ := r.state.JobsToAdvance()
		if len(due) == 0 {
			return slices.DeleteFunc(r.state.List(fsm.Filter{States: []fsm.TaskState{fsm.Queued}}), func(v *fsm.TaskView) bool { return v.Shape.Held })
		}
		r.state.Must(fsm.CmdAdvanceJob, fsm.JobRef{ID: due[0]})
	}
	r.fail.Fatalf("the jobs never come to rest")
	return nil
}

func (r *pipelineRig) runningTasks() []*fsm.TaskView {
	return r.state.List(fsm.Filter{States: []fsm.TaskState{fsm.Running}})
}

// drain runs all queued tasks at once, again and again.
func (r *pipelineRig) drain(exitCode func(*fsm.TaskView) int32) {
	for {
		for _, v := range r.runningTasks() {
			r.end(v, exitCode(v))
		}
		queued := r.advance()
		if len(queued) == 0 {
			return
		}
		for _, v := range queued {
			r.start(v)
		}
	}
}

// output returns what a task of a job has stored.
func (r *pipelineRig) output(step fsm.StepRef, position int) (text string, stored bool) {
	return r.outputOf(fsm.FindJobTask(r.state, step, position).ID)
}

func (r *pipelineRig) outputOf(id fsm.TaskID) (text string, stored bool) {
	outputs, err := archive.Feature.Of(r.Host).FindOutputs(r.t.Context(), testNamespace, id)
	r.ok(err)
	if outputs == nil {
		return "", false
	}
	return r.texts[outputs.Digest], true
}

// describeWork is the output of a task. index is 0 if it gets none.
func describeWork(command []string, index int64, line string, inputs []string) string {
	return fmt.Sprintf("%s[%d %s](%s)", strings.Join(command, " "), index, line, strings.Join(inputs, ", "))
}

// start fails the test if one of a task's inputs is missing.
func (r *pipelineRig) start(v *fsm.TaskView) {
	if r.state.Must(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: v.ID, Attempt: v.Attempt + 1, Node: statetest.NodeID}}}).Count != 1 {
		r.fail.Fatalf("task %s cannot start", v.ID)
	}
	spec := (&fsm.StepPlan{Spec: v.SpecBytes}).Template()
	step, position := &r.job(v.Shape.Step.Job).Plan.Steps[v.Shape.Step.Step], spec.Element.Position
	sources, err := jobs.SourceInputs(r.t.Context(), r.Host, &attempt.Task{TaskView: v, Spec: *spec})
	r.ok(err)
	var inputs []string
	for _, in := range sources {
		if in.Piece > 0 {
			r.keyTable = string(in.Data)
			continue
		}
		text, stored := r.outputOf(in.Task)
		if !stored {
			r.fail.Fatalf("%s of job %s lacks %s, the output of task %s", step.Label(position), v.Shape.Step.Job, in.Name, in.Task)
		}
		inputs = append(inputs, in.Name+"="+text)
	}
	r.running[v.ID] = describeWork(spec.Command, spec.Element.Index, jobs.Line(r.t.Context(), r.Host, testNamespace, step, position), inputs)
}

// end stores a task's output, of which only the row exists. A full quota fails the task.
func (r *pipelineRig) end(v *fsm.TaskView, code int32) {
	r.state.Time = r.state.Time.Add(time.Millisecond)
	if code == 0 {
		digest := blob.ChunkOf(fmt.Append(nil, len(r.texts))).Digest // as times make every archive differ
		r.texts[digest] = r.running[v.ID]
		size := r.outputBytes(r.job(v.Shape.Step.Job).Plan.Steps[v.Shape.Step.Step].Name)
		if r.store.MakeSpace(r.t.Context(), testNamespace, size) == nil {
			put := fsm.PutBlob{Blob: fsm.Blob{Namespace: testNamespace, Digest: digest, Size: size, Object: digest}}
			r.state.Must(fsm.CmdPutOutputs, fsm.PutOutputs{Put: put, Task: v.ID, Attempt: v.Attempt})
		} else {
			code = 125
		}
	}
	report := fsm.AttemptReport{Task: v.ID, Attempt: v.Attempt, Result: fsm.AttemptResult{Reason: fsm.EndExit, ExitCode: code}}
	report.Result.Programs = r.programsDigest()
	r.state.Must(fsm.CmdReport, fsm.Report{Node: statetest.NodeID, Incarnation: r.incarnation, Reports: []fsm.AttemptReport{report}})
}

func (r *pipelineRig) programsDigest() uint64 {
	if r.programs == 0 {
		r.programs = programs.Feature.Of(r.Host).Digest(r.t.Context(), statetest.NodeID, &fsm.Spec{})
	}
	return r.programs
}

// samplePipeline aligns and counts each sample, and then reports on all.
func samplePipeline(samples ...string) []client.StepSpec {
	steps := []client.StepSpec{step("align", nil), step("count", nil), step("report", nil)}
	steps[0].Lines = samples
	steps[1].Array = fmt.Sprint("1-", len(samples))
	steps[1].AfterEach = []string{"align"}
	for i := range steps {
		steps[i].Command = []string{steps[i].Name}
		steps[i].Outputs = []string{steps[i].Name + ".out"}
		if i > 0 {
			steps[i].InputsFrom = []string{steps[i-1].Name}
		}
	}
	return steps
}
