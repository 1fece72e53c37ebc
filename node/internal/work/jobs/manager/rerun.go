package manager

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/taskspec"
)

// Rerun is the command that runs tasks of a job again.
type Rerun struct {
	Command  *fsm.RerunJob
	Warnings []string // for the caller
}

// PlanRerun checks a request to retry or rerun a job. prefix starts the locations in a problem.
func (m *Manager) PlanRerun(ctx context.Context, c *pipeline.Caller, j *fsm.Job, req *client.JobRerun, prefix string) (*Rerun, error) {
	c = inNamespaceOf(j, c)
	if len(req.Inputs) > 0 {
		if p := mayReplaceInputs(m.Host.State.View(), c, j); p != nil {
			return nil, p
		}
	}
	cmd, p := selectTasks(j, req, prefix)
	if len(req.Keys) > 0 && p == nil {
		cmd, p = m.selectKeys(ctx, j, req, prefix)
	}
	if p != nil {
		return nil, p
	}
	cmd.Operator = jobs.MayOverride(m.Host, c)
	rerun := fsm.PlanRerun(m.Host.State.View(), j, cmd)
	for i := range req.Inputs {
		if req.Inputs[i].URL != "" {
			_, _ = taskspec.CompleteURLInput(&req.Inputs[i]) // for its name; the conversion reports an error
		}
	}
	cmd.Specs, p = m.revisedSpecs(c, j, cmd, rerun, req, prefix)
	if p != nil {
		return nil, p
	}
	restarted, p := m.followRestartedServices(j, rerun, cmd.Specs)
	if p != nil {
		return nil, p
	}
	if p := m.readmitRerun(c, j, rerun, cmd.Specs); p != nil {
		return nil, p
	}
	if rerun.Check().Code != fsm.OK { // the state machine refuses it, unless it repeats an earlier request
		return &Rerun{Command: cmd}, nil
	}
	if !req.MixVolumes {
		if err := m.requireSameVolumes(cmd, rerun); err != nil {
			return nil, err
		}
	}
	checkpoints := &checkpointPlan{Manager: m, job: j, cmd: cmd, rerun: rerun, req: req, prefix: prefix}
	if err := checkpoints.complete(ctx); err != nil {
		return nil, err
	}
	return &Rerun{Command: cmd, Warnings: slices.Concat(keptWithOldInputs(j, rerun, req.Inputs), repeatedForServices(j, rerun, req), restarted)}, nil
}

// requireSameVolumes refuses a rerun that would mix the versions of a volume. It also has the state machine
// check that, and pin them.
func (m *Manager) requireSameVolumes(cmd *fsm.RerunJob, rerun *fsm.Rerun) error {
	if refusal := m.Host.State.CheckVolumes(rerun); refusal.Code != fsm.OK {
		return problem.New(client.CodeConflict, "%s", refusal.Detail)
	}
	cmd.SameVolumes = true
	return nil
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

// selectKeys is selectTasks for a request with keys.
func (m *Manager) selectKeys(ctx context.Context, j *fsm.Job, req *client.JobRerun, prefix string) (*fsm.RerunJob, *problem.Error) {
	cmd := &fsm.RerunJob{ID: j.ID}
	for i, step := range j.Plan.Steps {
		if (req.Step == "" || req.Step == step.Name) && step.HasKeys() {
			cmd.Steps = append(cmd.Steps, i)
		}
	}
	switch {
	case req.All || req.Indexes != "":
		return nil, problem.InvalidAt(prefix+"keys", "cannot be combined with all or indexes")
	case len(cmd.Steps) == 0:
		return nil, problem.InvalidAt(prefix+"keys", "applies only to a step with a key: use --index or --all")
	case len(cmd.Steps) > 1:
		return nil, problem.InvalidAt(prefix+"keys", "job %s has several steps with a key: name the first that should run again with --step", j.ID)
	}
	var err error
	if cmd.Positions, err = jobs.PositionsOfKeys(ctx, m.Host, j.Plan.Namespace, &j.Plan.Steps[cmd.Steps[0]], req.Keys); err != nil {
		return nil, problem.InvalidAt(prefix+"keys", "%s", err)
	}
	return cmd, nil
}

// revisedSpecs returns a job's specs with a request's limits and inputs, as RerunJob.Specs.
// A step that runs again only because it is stale keeps its limits, which may be higher.
func (m *Manager) revisedSpecs(c *pipeline.Caller, j *fsm.Job, cmd *fsm.RerunJob, rerun *fsm.Rerun, req *client.JobRerun, prefix string) ([][]byte, *problem.Error) {
	if req.Step != "" && cmd.Unsuccessful && !rerun.Reopens(stepOfJob(j, req.Step)) {
		return nil, problem.New(client.CodeInvalid, "job %s has no step %q that would run again: see holdfast job get %[1]s", j.ID, req.Step)
	}
	specs := make([][]byte, len(j.Steps))
	f := &problem.Faults{Prefix: prefix}
	used := make([]bool, len(req.Inputs))
	overwrites := false
	originals := map[string]string{} // the blobs that are replaced, by name
	for i, step := range j.Plan.Steps {
		if req.Step != "" && req.Step != step.Name || !rerun.Reopens(i) && !slices.Contains(cmd.Steps, i) {
			continue
		}
		spec := step.Template()
		if req.Step != "" || slices.Contains(cmd.Steps, i) || cmd.Unsuccessful && j.Steps[i].State != fsm.Succeeded {
			namespace, _ := fsm.FindNamespace(m.Host.State, j.Plan.Namespace)
			if p := m.Specs.CheckNewTimeout(namespace, spec, time.Duration(req.Timeout), prefix); p != nil {
				return nil, p
			}
			setLimits(spec, req, f)
		}
		if req.Overwrite && spec.OutputTo != nil {
			spec.OutputTo.Overwrite = true
			overwrites = true
		}
		if len(req.Inputs) > 0 && taskspec.HasPrivateSave(spec) { // a new script could print its files
			if err := m.Host.Pipeline.Check(c, "read-workspace-file", pipeline.Resource{Kind: "job", Name: j.ID.String(), Owner: j.Owner}); err != nil {
				return nil, problem.From(err)
			}
		}
		checkReplacements(spec, req.Inputs, originals, f)
		replaceInputs(spec, req.Inputs, used, f)
		taskspec.CheckSandbox(spec, f)
		if p := f.Problem(); p != nil {
			return nil, p
		}
		if p := m.Specs.AdmitURLs(c, spec, prefix); p != nil {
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
	if req.Overwrite && !overwrites {
		return nil, problem.InvalidAt(prefix+"overwrite", "has no effect, because no step that would run again has output_to")
	}
	if i := slices.Index(used, false); i >= 0 {
		return nil, problem.InvalidAt(fmt.Sprintf("%sinputs[%d]", prefix, i), "%s", whyNotReplaced(j, req.Inputs[i].Name))
	}
	return specs, nil
}

func setLimits(spec *fsm.Spec, req *client.JobRerun, f *problem.Faults) {
	spec.Shape.MemoryBytes = uint64(taskspec.MemoryRange.Within(f, "memory_bytes", req.MemoryBytes, int64(spec.Shape.MemoryBytes)))
	spec.Shape.RunTimeout = f.Duration("timeout", req.Timeout, spec.Shape.RunTimeout, fsm.MaxDuration)
	fsm.TaskLimits{Devices: taskspec.ConvertDeviceChange(req.Devices, f)}.Change(spec)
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
	replaced := map[int]bool{}
	for i, in := range inputs {
		if at := uploadNamed(spec, in.Name); at >= 0 {
			shown.Inputs[at] = in
			used[i] = true
			replaced[at] = true
		}
	}
	if len(replaced) > 0 {
		var converted fsm.Spec
		taskspec.ConvertFiles(&client.TaskSpec{Inputs: shown.Inputs}, &converted, f)
		for i := range converted.Inputs {
			if !replaced[i] {
				converted.Inputs[i] = spec.Inputs[i] // a URL stays pinned
			}
		}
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
		name := changedInput(step.Template(), inputs)
		if name == "" {
			continue
		}
		if kept := rerun.Kept(i); kept > 0 {
			warnings = append(warnings, fmt.Sprintf("%d task(s) of step %s keep their results from the earlier %.200q; --all runs them again too", kept, step.Name, name))
		}
	}
	return warnings
}

// changedInput names the first of some inputs that would give one of a spec's other content, or returns "".
func changedInput(spec *fsm.Spec, inputs []client.Input) string {
	for _, in := range inputs {
		old := uploadNamed(spec, in.Name)
		if old >= 0 && (spec.Inputs[old].Blob != in.Blob || in.URL != "") {
			return in.Name
		}
	}
	return ""
}

// readmitRerun checks the steps that run again, with their new specs.
func (m *Manager) readmitRerun(c *pipeline.Caller, j *fsm.Job, rerun *fsm.Rerun, specs [][]byte) *problem.Error {
	var again []fsm.StepPlan
	for i, step := range j.Plan.Steps {
		revised := i < len(specs) && specs[i] != nil
		if revised {
			step.Spec = specs[i]
		}
		if !revised && !rerun.Reopens(i) {
			continue
		}
		if !rerun.Unfills(i) && m.itemsExpired(j.Plan.Namespace, &step) {
			return problem.New(client.CodeConflict, "the lines of step %q have expired: submit the job again", step.Name)
		}
		again = append(again, step)
	}
	return m.Readmit(c, again)
}

// itemsExpired also looks at the items' inputs, which expire before their lines.
func (m *Manager) itemsExpired(namespace string, step *fsm.StepPlan) bool {
	digests := []string{step.Lines, step.Keys}
	if items := step.Template().Items; items != nil {
		digests = append(digests, items.Content...)
	}
	return slices.ContainsFunc(digests, func(digest string) bool {
		_, stored := fsm.Blobs.Get(m.Host.State, namespace+"/"+digest)
		return digest != "" && !stored
	})
}

// inNamespaceOf returns the caller as it acts on a job, which a request can name from another namespace.
func inNamespaceOf(j *fsm.Job, c *pipeline.Caller) *pipeline.Caller {
	caller := *c
	caller.Namespace = j.Plan.Namespace
	return &caller
}
