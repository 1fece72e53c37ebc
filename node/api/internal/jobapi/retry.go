package jobapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/jobs"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/taskspec"
)

func (s *Routes) registerRerun() {
	core.Register(s.Server, core.Operation{
		ID: "rerun-job", Access: forJobOwner, Namespaced: true, Method: http.MethodPost, Path: "/v1/jobs/{id}/rerun", Tag: "jobs",
		Summary: "Run chosen tasks of a job again, or retry it with corrected inputs", Mutation: true, Body: client.JobRerun{}, Problems: jobStartProblems,
		Description: "Whatever was computed from those tasks runs again too. Also requires submit-task.",
	}, s.rerunJob)
}

type retryJobInput struct {
	core.Keyed
	ID          string `path:"id" example:"j12" maxLength:"24"`
	MemoryBytes int64  `query:"memory_bytes" minimum:"0" doc:"New memory limit of the steps that did not succeed"`
	DiskBytes   int64  `query:"disk_bytes" minimum:"0" doc:"New size of their /work on disk"`
	Timeout     string `query:"timeout" maxLength:"32" example:"2h" doc:"Their new run timeout"`
	Step        string `query:"step" maxLength:"256" doc:"Give the new limits only to this step"`
}

type jobBodyInput struct {
	core.Keyed
	ID      string `path:"id" example:"j12" maxLength:"24"`
	RawBody []byte `contentType:"application/json"`
}

func (s *Routes) retryJob(ctx context.Context, c *core.Call, in *retryJobInput) (*core.Reply[client.Job], error) {
	req := client.JobRerun{Step: in.Step, MemoryBytes: in.MemoryBytes, DiskBytes: in.DiskBytes}
	if in.Timeout != "" && req.Timeout.UnmarshalText([]byte(in.Timeout)) != nil {
		return nil, problem.InvalidAt("query.timeout", "want a duration such as 2h")
	}
	return s.runAgain(ctx, c, in.ID, in.Key, &req, "query.")
}

func (s *Routes) rerunJob(ctx context.Context, c *core.Call, in *jobBodyInput) (*core.Reply[client.Job], error) {
	var req client.JobRerun
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	return s.runAgain(ctx, c, in.ID, in.Key, &req, "body.")
}

// runAgain leaves it to the state machine to refuse a job in the wrong state, so that a
// repeated request gets the response of the first.
func (s *Routes) runAgain(ctx context.Context, c *core.Call, id, key string, req *client.JobRerun, prefix string) (*core.Reply[client.Job], error) {
	j, err := s.ownJob(ctx, c, id)
	if err != nil {
		return nil, err
	}
	cmd, p := selectTasks(&j, req, prefix)
	if p != nil {
		return nil, p
	}
	rerun := fsm.PlanRerun(s.Host.State.View(), &j, cmd)
	cmd.Specs, p = revisedSpecs(&j, cmd, rerun, req, prefix)
	if p != nil {
		return nil, p
	}
	if p := s.readmitRerun(c, &j, rerun, cmd.Specs); p != nil {
		return nil, p
	}
	kind, body, p := s.rerunCommand(&j, cmd, rerun)
	if p != nil {
		return nil, p
	}
	request, err := s.ChangeID(c, key, []any{j.ID, req}) // the command depends on the job's progress
	if err != nil {
		return nil, err
	}
	_, index, err := s.ProposeAs(ctx, c, request, kind, body)
	if err != nil {
		return nil, err
	}
	out, err := s.changedJob(ctx, c, index)
	if err != nil {
		return nil, err
	}
	out.Body.Warnings = slices.Concat(out.Body.Warnings, keptWithOldInputs(&j, rerun, req.Inputs), s.rerunDependents(ctx, c, &j))
	return out, nil
}

func stepOfJob(j *fsm.Job, name string) int {
	return slices.IndexFunc(j.Plan.Steps, func(s fsm.StepPlan) bool { return s.Name == name })
}

func unknownStep(j *fsm.Job, name string) *problem.Error {
	return problem.New(client.CodeInvalid, "job %s has no step %q: see holdfast job get %[1]s", j.ID, name)
}

// selectTasks returns the command for a request, without its Specs.
func selectTasks(j *fsm.Job, req *client.JobRerun, prefix string) (*fsm.RerunJob, *problem.Error) {
	if req.Step != "" && stepOfJob(j, req.Step) < 0 {
		return nil, unknownStep(j, req.Step)
	}
	cmd := &fsm.RerunJob{ID: j.ID, Unsuccessful: !req.All && req.Indexes == ""}
	if cmd.Unsuccessful {
		return cmd, nil
	}
	for i, step := range j.Plan.Steps {
		if (req.Step == "" || req.Step == step.Name) && (req.All || len(step.Array) > 0) {
			cmd.Steps = append(cmd.Steps, i)
		}
	}
	switch {
	case req.Indexes == "":
		return cmd, nil
	case req.All:
		return nil, problem.InvalidAt(prefix+"indexes", "cannot be combined with all")
	case len(cmd.Steps) == 0:
		return nil, problem.InvalidAt(prefix+"indexes", "applies only to an array: to run a single task again, use --all")
	case len(cmd.Steps) > 1:
		return nil, problem.InvalidAt(prefix+"indexes", "job %s has several arrays: name one with --step", j.ID)
	}
	var err error
	if cmd.Positions, err = jobs.Positions(&j.Plan.Steps[cmd.Steps[0]], req.Indexes); err != nil {
		return nil, problem.InvalidAt(prefix+"indexes", "%s", err)
	}
	return cmd, nil
}

// revisedSpecs returns a job's specs with a request's limits and inputs, as RerunJob.Specs.
// A step that runs again only because it is stale keeps its limits, which may be higher.
func revisedSpecs(j *fsm.Job, cmd *fsm.RerunJob, rerun *fsm.Rerun, req *client.JobRerun, prefix string) ([][]byte, *problem.Error) {
	if req.Step != "" && cmd.Unsuccessful && !rerun.Reopens(stepOfJob(j, req.Step)) {
		return nil, problem.New(client.CodeInvalid, "job %s has no step %q that would run again: see holdfast job get %[1]s", j.ID, req.Step)
	}
	specs := make([][]byte, len(j.Steps))
	f := &problem.Faults{Prefix: prefix}
	used := make([]bool, len(req.Inputs))
	originals := map[string]string{} // the blobs that are replaced, by name
	for i, step := range j.Plan.Steps {
		if req.Step != "" && req.Step != step.Name || !rerun.Reopens(i) && !slices.Contains(cmd.Steps, i) {
			continue
		}
		spec := step.Template()
		if req.Step != "" || slices.Contains(cmd.Steps, i) || cmd.Unsuccessful && j.Steps[i].State != fsm.Succeeded {
			setLimits(spec, req, f)
		}
		checkReplacements(spec, req.Inputs, originals, f)
		replaceInputs(spec, req.Inputs, used, f)
		taskspec.CheckSandbox(spec, f)
		if p := f.Problem(); p != nil {
			return nil, p
		}
		sub, p := taskspec.Encode(spec)
		if p != nil {
			return nil, p
		}
		if !slices.Equal(sub.Spec, step.Spec) {
			specs[i] = sub.Spec
		}
	}
	if i := slices.Index(used, false); i >= 0 {
		return nil, problem.InvalidAt(fmt.Sprintf("%sinputs[%d]", prefix, i), "%s", whyNotReplaced(j, req.Inputs[i].Name))
	}
	return specs, nil
}

func setLimits(spec *fsm.Spec, req *client.JobRerun, f *problem.Faults) {
	spec.Shape.MemoryBytes = uint64(taskspec.MemoryRange.Within(f, "memory_bytes", req.MemoryBytes, int64(spec.Shape.MemoryBytes)))
	spec.Shape.RunTimeout = f.Duration("timeout", req.Timeout, spec.Shape.RunTimeout, fsm.MaxDuration)
	if req.DiskBytes == 0 {
		return
	}
	if req.DiskBytes < taskspec.MinDiskBytes {
		f.Add("disk_bytes", "must be at least %d MiB", taskspec.MinDiskBytes>>20)
	}
	spec.DiskBytes = req.DiskBytes
	spec.Shape.DiskBytes = req.DiskBytes
}

// checkReplacements refuses to replace a directory by a file, or several steps' different inputs by one.
func checkReplacements(spec *fsm.Spec, inputs []client.Input, originals map[string]string, f *problem.Faults) {
	for i, in := range inputs {
		at := uploadNamed(spec, in.Name)
		if at < 0 {
			continue
		}
		old, place := spec.Inputs[at], fmt.Sprintf("inputs[%d]", i)
		if earlier, seen := originals[in.Name]; seen && earlier != old.Blob {
			f.Add(place, "several steps have different inputs named %.200q: choose one with --step", in.Name)
		}
		if old.Archive && !in.Archive {
			f.Add(place, "%.200q is a directory: give the whole corrected directory", in.Name)
		}
		originals[in.Name] = old.Blob
	}
}

// replaceInputs gives a spec those of some inputs whose names it has, and marks them as used.
func replaceInputs(spec *fsm.Spec, inputs []client.Input, used []bool, f *problem.Faults) {
	var shown client.TaskSpec
	taskspec.ShowFiles(spec, &shown)
	replaced := false
	for i, in := range inputs {
		if at := uploadNamed(spec, in.Name); at >= 0 {
			shown.Inputs[at] = in
			used[i] = true
			replaced = true
		}
	}
	if replaced {
		var converted fsm.Spec
		taskspec.ConvertFiles(&client.TaskSpec{Inputs: shown.Inputs}, &converted, f)
		spec.Inputs = converted.Inputs
		spec.InputTimes = converted.InputTimes
	}
}

// uploadNamed finds an input that is not the output of another task, or returns -1.
func uploadNamed(spec *fsm.Spec, name string) int {
	return slices.IndexFunc(spec.Inputs, func(in fsm.Input) bool { return in.Name == name && in.Task == 0 })
}

func whyNotReplaced(j *fsm.Job, name string) string {
	var names []string
	for _, step := range j.Plan.Steps {
		spec := step.Template()
		if uploadNamed(spec, name) >= 0 {
			return fmt.Sprintf("%.200q is an input of step %q, which is not selected: add --all --step %[2]s", name, step.Name)
		}
		for _, in := range spec.Inputs {
			if in.Task == 0 && !slices.Contains(names, in.Name) {
				names = append(names, in.Name)
			}
		}
	}
	if len(names) == 0 {
		return fmt.Sprintf("job %s has no uploaded inputs to replace", j.ID)
	}
	return fmt.Sprintf("job %s has no input named %.200q: use PATH:NAME with one of %.400s", j.ID, name, strings.Join(names, ", "))
}

// keptWithOldInputs warns of the results that stay although their input is replaced.
func keptWithOldInputs(j *fsm.Job, rerun *fsm.Rerun, inputs []client.Input) (warnings []string) {
	for i, step := range j.Plan.Steps {
		spec := step.Template()
		at := slices.IndexFunc(inputs, func(in client.Input) bool {
			old := uploadNamed(spec, in.Name)
			return old >= 0 && spec.Inputs[old].Blob != in.Blob
		})
		if at < 0 {
			continue
		}
		if kept := rerun.Kept(i); kept > 0 {
			warnings = append(warnings, fmt.Sprintf("%d task(s) of step %s keep their results from the earlier %.200q; --all runs them again too", kept, step.Name, inputs[at].Name))
		}
	}
	return warnings
}

// readmitRerun checks the steps that run again, with their new specs.
func (s *Routes) readmitRerun(c *core.Call, j *fsm.Job, rerun *fsm.Rerun, specs [][]byte) *problem.Error {
	var again []fsm.StepPlan
	for i, step := range j.Plan.Steps {
		revised := i < len(specs) && specs[i] != nil
		if revised {
			step.Spec = specs[i]
		}
		if !revised && !rerun.Reopens(i) {
			continue
		}
		if _, stored := fsm.Blobs.Get(s.Host.State, j.Plan.Namespace+"/"+step.Lines); step.Lines != "" && !stored {
			return problem.New(client.CodeConflict, "the lines of step %q have expired: submit the job again", step.Name)
		}
		again = append(again, step)
	}
	return s.readmitSteps(c, j, again)
}

func (s *Routes) readmitSteps(c *core.Call, j *fsm.Job, steps []fsm.StepPlan) *problem.Error {
	caller := *c.Caller
	caller.Namespace = j.Plan.Namespace
	return s.readmit(&caller, steps)
}

// rerunCommand returns cmd or, during an upgrade, an older command with the same effect.
func (s *Routes) rerunCommand(j *fsm.Job, cmd *fsm.RerunJob, rerun *fsm.Rerun) (fsm.CommandType, any, *problem.Error) {
	if s.Host.State.RequireLevel(fsm.RerunLevel, "").Code == fsm.OK {
		return fsm.CmdRerunJob, cmd, nil
	}
	for i, step := range j.Steps {
		if !cmd.Unsuccessful || j.State.Terminal() && rerun.Kept(i) < step.Succeeded {
			return fsm.CmdRerunJob, cmd, problem.FromResult(s.Host.State.RequireLevel(fsm.RerunLevel, "running chosen or stale tasks again"))
		}
	}
	if slices.ContainsFunc(cmd.Specs, func(spec []byte) bool { return spec != nil }) {
		return fsm.CmdRetryJobWith, fsm.RetryJobWith{ID: j.ID, Specs: cmd.Specs}, nil
	}
	return fsm.CmdRetryJob, fsm.JobRef{ID: j.ID}, nil
}
