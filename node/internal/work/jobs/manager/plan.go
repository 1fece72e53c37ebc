package manager

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/urlinput"
	"holdfast/node/internal/storage/workdir"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/taskspec"
)

const maxArrayLineBytes = 16 << 10

var (
	stepName    = lazyregexp.New(`^[\pL\pN_][\pL\pN_.-]*$`) // it may become a directory
	taskOrJobID = lazyregexp.New(`^[tj][0-9]+$`)
)

// Plan checks a job as submission checks a task, and stores its arrays' lines.
func (m *Manager) Plan(ctx context.Context, c *pipeline.Caller, spec *client.JobSpec, prefix string) (*fsm.JobPlan, error) {
	if err := m.Host.Pipeline.Check(c, "submit-task", pipeline.Resource{}); err != nil {
		return nil, err
	}
	if err := m.Refresh(ctx); err != nil { // it may need what was just submitted
		return nil, err
	}
	plan := &fsm.JobPlan{Name: spec.Name, Namespace: c.Namespace, Steps: make([]fsm.StepPlan, len(spec.Steps))}
	f := &problem.Faults{Prefix: prefix}
	f.Text("name", spec.Name, 0, taskspec.MaxName)
	pinner := sync.OnceValue(func() *urlinput.Pinner { return m.Specs.NewPinner(c) })
	for i := range spec.Steps { // first, because a step looks at the arrays of others
		f.Prefix = fmt.Sprintf("%ssteps[%d].", prefix, i)
		if err := expandObjects(ctx, pinner, &spec.Steps[i], f.Prefix); err != nil {
			return nil, err
		}
		linesFromItems(&spec.Steps[i], f)
		checkFound(&spec.Steps[i], f)
		inheritEnv(&spec.Steps[i], spec.Env)
	}
	if p := f.Problem(); p != nil {
		return nil, p
	}
	derived, err := m.deriveKeys(ctx, c, spec, prefix)
	if err != nil {
		return nil, err
	}
	for i := range spec.Steps {
		f.Prefix = fmt.Sprintf("%ssteps[%d].", prefix, i)
		plan.Steps[i].Name = checkStepName(spec, i, f)
		planArray(&spec.Steps[i], &plan.Steps[i], f)
		planKeyColumns(&spec.Steps[i], &plan.Steps[i], f)
		checkBatch(&spec.Steps[i], f)
		checkVolumeWriters(&spec.Steps[i], &plan.Steps[i], f)
		m.planNeeds(ctx, c, spec, &spec.Steps[i], &plan.Steps[i], f)
		m.planStart(plan, spec.Steps[i].Start, &plan.Steps[i], f)
	}
	if p := f.Problem(); p != nil {
		return nil, p
	}
	for i, task := range spec.TaskSpecs() {
		sub, p := m.Specs.StepSubmission(c, task, fmt.Sprintf("%ssteps[%d].", prefix, i), spec.Steps)
		if p != nil {
			return nil, p
		}
		plan.Steps[i].Spec = sub.Spec
		if spec.Held {
			if p := planHeld(&plan.Steps[i]); p != nil {
				return nil, p
			}
		}
		if p := planSweep(ctx, &plan.Steps[i]); p != nil {
			return nil, p
		}
		if p := planBatch(spec.Steps[i].Batch, &plan.Steps[i]); p != nil {
			return nil, p
		}
	}
	if p := m.requireStatelessLevel(spec); p != nil {
		return nil, p
	}
	if p := planServices(spec, plan, prefix); p != nil {
		return nil, p
	}
	if err := m.planLate(ctx, c, pinner, spec, plan, prefix); err != nil {
		return nil, err
	}
	if err := plan.Validate(); err != nil {
		return nil, problem.InvalidAt(prefix+"steps", "%s", err)
	}
	if p := checkDestinations(spec, plan, prefix); p != nil {
		return nil, p
	}
	if p := m.planTemporary(spec, plan, prefix); p != nil {
		return nil, p
	}
	for i := range spec.Steps {
		if plan.Steps[i].FindsElements() || slices.ContainsFunc(derived, func(d *derivedStep) bool { return d.index == i }) {
			continue
		}
		if err := m.planElements(ctx, c, pinner, &spec.Steps[i], &plan.Steps[i], fmt.Sprintf("%ssteps[%d].", prefix, i)); err != nil {
			return nil, err
		}
	}
	for _, d := range derived {
		if err := m.planDerived(ctx, c, spec, plan, d, fmt.Sprintf("%ssteps[%d].", prefix, d.index)); err != nil {
			return nil, err
		}
	}
	if err := m.planJoins(ctx, spec, plan, prefix); err != nil {
		return nil, err
	}
	if err := m.checkPairs(ctx, c, plan, prefix, func(step int) bool { return !plan.Steps[step].Unfilled() }); err != nil {
		return nil, err
	}
	if err := planOrders(ctx, plan); err != nil {
		return nil, err
	}
	return plan, nil
}

// planSweep marks the step of a sweep.
func planSweep(ctx context.Context, step *fsm.StepPlan) *problem.Error {
	if !jobs.IsSweep(ctx) {
		return nil
	}
	spec := step.Template()
	spec.Shape.Sweep = true
	sub, p := taskspec.Encode(spec)
	step.Spec = sub.Spec
	return p
}

// planElements stores a step's keys, lines and items.
func (m *Manager) planElements(ctx context.Context, c *pipeline.Caller, pinner jobPinner, step *client.StepSpec, plan *fsm.StepPlan, prefix string) (err error) {
	var order []int
	if plan.HasKeys() {
		if order, err = m.planKeys(ctx, c.Namespace, step, nil, plan, prefix); err != nil {
			return err
		}
	}
	if step.ItemsBlob != "" {
		return m.planItemsBlob(ctx, c, pinner, step.ItemsBlob, plan, prefix)
	}
	if len(step.Lines) > 0 {
		if plan.Lines, err = jobs.StoreLines(ctx, m.Host, c.Namespace, inOrder(step.Lines, order)); err != nil {
			return err
		}
	}
	return m.planItems(ctx, c, pinner, step, order, plan, prefix)
}

// inheritEnv gives a step those of its job's variables that it does not set itself.
func inheritEnv(step *client.StepSpec, env map[string]string) {
	if len(env) > 0 {
		own := step.Env
		step.Env = maps.Clone(env)
		maps.Copy(step.Env, own)
	}
}

func stepNamed(spec *client.JobSpec, name string) int {
	return slices.IndexFunc(spec.Steps, func(s client.StepSpec) bool { return s.Name == name })
}

func checkStepName(spec *client.JobSpec, i int, f *problem.Faults) string {
	name := spec.Steps[i].Name
	switch valid := stepName.MatchString(name) && len([]rune(name)) <= 63; {
	case !valid && len(spec.Steps) == 1:
		return "main"
	case !valid:
		f.Add("name", "%.70q is not a step name: use 1 to 63 letters, digits, '_', '.' and '-'", name)
	case stepNamed(spec, name) != i:
		f.Add("name", "two steps are named %q", name)
	}
	return name
}

func planArray(step *client.StepSpec, plan *fsm.StepPlan, f *problem.Faults) {
	plan.MaxParallel = int(f.Within("max_parallel", int64(step.MaxParallel), 0, fsm.MaxJobTasks))
	plan.MaxFailures = int(f.Within("max_failures", int64(step.MaxFailures), 0, fsm.MaxJobTasks))
	var err error
	switch {
	case step.Found != nil:
		plan.Array = fsm.NoElements()
	case step.Array != "" && step.Lines != nil:
		f.Add("array", "cannot be combined with lines")
	case step.Array != "":
		indexes, limit, limited := strings.Cut(step.Array, "%")
		if n, err := strconv.Atoi(limit); limited && (err != nil || n < 1 || n > fsm.MaxJobTasks || plan.MaxParallel != 0) {
			f.Add("array", "the number after %% is the most tasks at once, from 1, and cannot be combined with max_parallel")
		} else if limited {
			plan.MaxParallel = n
		}
		if plan.Array, err = jobs.ParseArray(indexes); err != nil {
			f.Add("array", "%s", err)
		}
	case len(step.Lines) > 0:
		plan.Array = []fsm.IndexRange{{First: 1, Count: len(step.Lines), Stride: 1}}
	case step.Lines != nil:
		f.Add("lines", "is empty")
	case step.MaxParallel != 0:
		f.Add("max_parallel", "applies only to an array")
	case step.MaxFailures != 0:
		f.Add("max_failures", "applies only to an array")
	}
	for i, line := range step.Lines {
		if len(line) > maxArrayLineBytes || strings.Contains(line, "\x00") {
			f.Add("lines", "line %d has a NUL byte or more than %d bytes", i+1, maxArrayLineBytes)
		}
	}
}

// planNeeds resolves a step's dependencies. A step's name hides an equal ID.
func (m *Manager) planNeeds(ctx context.Context, c *pipeline.Caller, job *client.JobSpec, step *client.StepSpec, plan *fsm.StepPlan, f *problem.Faults) {
	for i, name := range slices.Concat(step.InputsFrom, step.Needs, step.AfterAny, step.AfterEach) {
		at, wantsOutputs := "needs", i < len(step.InputsFrom)
		dir := ""
		switch {
		case wantsOutputs:
			at = "inputs_from"
			if before, after, named := strings.Cut(name, ":"); named && stepNamed(job, name) < 0 {
				if name, dir = before, path.Clean(after); !blob.ValidName(dir) {
					f.Add(at, "%.70q must be a relative path inside the working directory", after)
				}
			}
		case slices.Contains(step.AfterEach, name):
			at = "after_each"
		case slices.Contains(step.AfterAny, name):
			at = "after_any"
		}
		d, ok, err := m.findDependency(ctx, c, job, name)
		d.need.Any = slices.Contains(step.AfterAny, name)
		if ok && slices.Contains(step.AfterEach, name) {
			if why := m.matchEach(job, plan, &d); why != "" && at == "after_each" {
				f.Add(at, "%.70s %s", name, why)
			}
		}
		switch {
		case err != nil:
			f.Add(at, "%s cannot be read now: %s", name, err)
		case !ok && taskOrJobID.MatchString(name):
			f.Add(at, "%.24s does not exist in namespace %q, or is no longer retained", name, c.Namespace)
		case !ok:
			f.Add(at, "%.70q is not a step of this job, a task ID or a job ID", name)
		case slices.Contains(plan.Needs, d.need):
		case wantsOutputs && len(d.inputs)+len(d.sources) == 0:
			f.Add(at, "%s declares no outputs", name)
		case wantsOutputs:
			for i := range d.inputs {
				d.inputs[i].Name = dir
			}
			step.Inputs = append(step.Inputs, d.inputs...)
			addSources(plan, d.sources, dir)
			fallthrough
		default:
			plan.Needs = append(plan.Needs, d.need)
		}
	}
	checkSourceOutputs(job, plan, f)
	m.checkArraySources(plan, f)
	m.planRoles(ctx, c, job, step, plan, f)
	inWorkDir := func(target string) bool { return strings.HasPrefix(target+"/", workdir.Path+"/") }
	if len(plan.Sources) > 0 && (step.Scratch != nil && inWorkDir(step.Scratch.Target) ||
		slices.ContainsFunc(step.Mounts, func(m client.Mount) bool { return inWorkDir(m.Target) || m.Target == "" && inWorkDir(m.Source) })) {
		f.Add("inputs_from", "needs %s, which is the target of a mount or the scratch directory", workdir.Path)
	}
}

func addSources(plan *fsm.StepPlan, sources []fsm.StepRef, dir string) {
	if dir != "" && len(sources) > 0 {
		plan.SourceDirs = slices.Concat(plan.SourceDirs, make([]string, len(plan.Sources)-len(plan.SourceDirs)), slices.Repeat([]string{dir}, len(sources)))
	}
	plan.Sources = append(plan.Sources, sources...)
}

// checkSourceOutputs refuses steps whose outputs would collide in a working
// directory, which the job would otherwise discover only after running them.
func checkSourceOutputs(job *client.JobSpec, plan *fsm.StepPlan, f *problem.Faults) {
	writers := map[string]string{}
	for i, ref := range plan.Sources {
		if ref.Job != 0 || i < len(plan.SourceDirs) && plan.SourceDirs[i] != "" {
			continue
		}
		step := &job.Steps[ref.Step]
		for _, output := range step.Outputs {
			if step.Array != "" || step.Lines != nil || strings.HasSuffix(output, "/") {
				continue
			}
			if other, taken := writers[output]; taken && other != step.Name {
				f.Add("inputs_from", "steps %q and %q both have the output %.200q: rename one, or end it with / if it is a directory to merge", other, step.Name, output)
			}
			writers[output] = step.Name
		}
	}
}

// checkArraySources refuses arrays of other jobs that would write the same STEP/INDEX/FILE.
func (m *Manager) checkArraySources(plan *fsm.StepPlan, f *problem.Faults) {
	type writer struct {
		job  fsm.JobID
		step *fsm.StepPlan
	}
	writers := map[string][]writer{}
	for i, ref := range plan.Sources {
		j, ok := fsm.Jobs.Get(m.Host.State, ref.Job.Key())
		if !ok || len(j.Plan.Steps[ref.Step].Array) == 0 || i < len(plan.SourceDirs) && plan.SourceDirs[i] != "" {
			continue
		}
		step := &j.Plan.Steps[ref.Step]
		for _, output := range step.Template().Outputs {
			place := step.Name + "/INDEX/" + output
			for _, other := range writers[place] {
				if !strings.HasSuffix(output, "/") && !blob.IsPattern(output) && shareElement(step, other.step) {
					f.Add("inputs_from", "jobs %s and %s both have the output %.200q: give each a directory, as in %[1]s:a and %[2]s:b", other.job, j.ID, place)
					return
				}
			}
			writers[place] = append(writers[place], writer{j.ID, step})
		}
	}
}

// shareElement finds arrays that have the same keys, or of which one has the other's first index.
func shareElement(a, b *fsm.StepPlan) bool {
	if a.HasKeys() || b.HasKeys() {
		return a.Keys == b.Keys
	}
	first := max(a.Index(0), b.Index(0))
	has := func(r fsm.IndexRange) bool {
		return first >= r.First && (first-r.First)%r.Stride == 0 && (first-r.First)/r.Stride < int64(r.Count)
	}
	return slices.ContainsFunc(a.Array, has) && slices.ContainsFunc(b.Array, has)
}

// matchEach makes a dependency element by element. It says why that cannot be, or returns "".
func (m *Manager) matchEach(job *client.JobSpec, plan *fsm.StepPlan, d *dependency) string {
	source := m.makeEach(job, d)
	if d.need.Any {
		return "cannot also be in after_any"
	}
	if source.FindsElements() {
		return joinsFoundElsewhere
	}
	return whyNotEach(plan, source)
}

// makeEach narrows a dependency to one step, whose array and key columns it returns.
func (m *Manager) makeEach(job *client.JobSpec, d *dependency) *fsm.StepPlan {
	var source fsm.StepPlan
	if other, ok := fsm.Jobs.Get(m.Host.State, d.need.Job.Key()); ok {
		d.need.Step = len(other.Steps) - 1
		source = other.Plan.Steps[d.need.Step]
		d.sources = slices.DeleteFunc(d.sources, func(ref fsm.StepRef) bool { return ref.Step != d.need.Step })
	} else if d.need.IsStep() {
		planArray(&job.Steps[d.need.Step], &source, &problem.Faults{})
		source.KeyColumns = keyColumns(&job.Steps[d.need.Step])
	}
	d.need.Each = true
	return &source
}

// dependency is a need and, if it has outputs, where they are.
type dependency struct {
	need    fsm.Need
	inputs  []client.Input
	sources []fsm.StepRef
}

func (m *Manager) findDependency(ctx context.Context, c *pipeline.Caller, job *client.JobSpec, name string) (d dependency, ok bool, err error) {
	if i := stepNamed(job, name); i >= 0 && name != "" {
		if d.need.Step = i; len(job.Steps[i].Outputs)+len(job.Steps[i].OptionalOutputs) > 0 {
			d.sources = []fsm.StepRef{{Step: i}}
		}
		return d, true, nil
	}
	d.need.Task, _ = fsm.ParseTaskID(name)
	if t, err := m.FindTask(ctx, c.Namespace, d.need.Task); err != nil {
		return d, false, err
	} else if t != nil {
		var spec fsm.Spec
		if fsm.Unmarshal(t.SpecBytes, &spec) == nil && len(spec.Outputs) > 0 {
			d.inputs = []client.Input{{Task: name}}
		}
		return d, true, nil
	}
	d.need.Job, _ = fsm.ParseJobID(name)
	other, _ := fsm.Jobs.Get(m.Host.State, d.need.Job.Key())
	for i, step := range other.Plan.Steps {
		consumed := slices.ContainsFunc(other.Plan.Steps, func(s fsm.StepPlan) bool {
			return slices.Contains(s.Sources, fsm.StepRef{Step: i}) || listsFrom(&s, i)
		})
		if !consumed && len(step.Template().Outputs) > 0 {
			d.sources = append(d.sources, fsm.StepRef{Job: other.ID, Step: i})
		}
	}
	return d, other.Plan.Namespace == c.Namespace, nil
}

// Readmit checks stored steps against the roles, policy and state of this moment.
// The caller must be resolved for the steps' namespace.
func (m *Manager) Readmit(c *pipeline.Caller, steps []fsm.StepPlan) *problem.Error {
	if err := m.Host.Pipeline.Check(c, "submit-task", pipeline.Resource{}); err != nil {
		return problem.From(err)
	}
	for _, step := range steps {
		spec := step.Template()
		fsm.ApplyCaps(m.Host.State, spec) // as the state does when it creates the tasks
		if p := m.Specs.Admit(c, spec, "steps."+step.Name+"."); p != nil {
			return p
		}
	}
	return nil
}
