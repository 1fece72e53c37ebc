package manager

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/storage/bucketoutput"
	"holdfast/node/internal/storage/volumes"
	"holdfast/node/internal/work/jobs"
)

// Reuse is the comparison of a new job with earlier ones.
type Reuse struct {
	Offer    *fsm.Reuse // nil without an earlier job
	Warnings []string

	// changes has, by step and position, why an element cannot have its earlier task, or "".
	changes [][]string
}

// comparison is the part of a search that concerns one earlier job.
type comparison struct {
	*search
	earlier   *fsm.Job
	offers    []fsm.StepReuse // by step
	hasOffers bool
}

// stepHints are what the comparison of a step's elements has noticed.
type stepHints struct {
	requoted bool // an element is the same but for the spelling of its line
	moved    bool // without keys, a line is at another index
}

// PlanReuse finds the tasks of the jobs in spec.Reuse that did what a plan's would. The state
// machine then leaves out the stale ones. prefix starts the locations in a problem.
func (m *Manager) PlanReuse(ctx context.Context, c *pipeline.Caller, spec *client.JobSpec, plan *fsm.JobPlan, prefix string) (*Reuse, error) {
	if spec.Reuse == "" {
		return &Reuse{}, nil
	}
	if err := m.flushVolumes(ctx, plan); err != nil {
		return nil, err
	}
	s := m.newSearch(m.Host.State.View(), c, plan, 0)
	if err := s.addNamed(spec.Reuse, prefix+"reuse"); err != nil || len(s.sources) == 0 {
		return &Reuse{}, err
	}
	if err := ReserveForTasks(ctx, plan); err != nil {
		return nil, err
	}
	changes, err := s.compareAll(ctx, spec)
	if err != nil {
		return nil, err
	}
	offer := s.offer()
	for _, source := range s.sources {
		offer.Searched = append(offer.Searched, source.earlier.ID)
	}
	return &Reuse{Offer: offer, Warnings: s.warnings(offer), changes: changes}, nil
}

// flushVolumes lets a search compare the versions that a plan's tasks would read.
func (m *Manager) flushVolumes(ctx context.Context, plan *fsm.JobPlan) error {
	submitted := time.Now()
	for i := range plan.Steps {
		for _, v := range readOnlyVolumes(m.Host.State.View(), plan.Steps[i].Template()) {
			if err := volumes.Flush(ctx, m.Host, v.Key(), time.Since(submitted)); err != nil {
				return problem.New(client.CodeUnavailable, "%v", err)
			}
		}
	}
	return nil
}

// checkResults refuses a caller who may not read the results of an owner's tasks.
func (m *Manager) checkResults(c *pipeline.Caller, namespace, owner string) error {
	task := pipeline.Resource{Kind: "task", Owner: owner, Namespace: namespace}
	check := m.Host.Pipeline.Check
	return cmp.Or(check(c, "get-task", task), check(c, "get-output", task), check(c, "list-outputs", pipeline.Resource{Namespace: namespace}))
}

// step compares each element of a step that has no task yet with the earlier one of the same key or index.
func (c *comparison) step(ctx context.Context, i int, reusable *bool) (offer fsm.StepReuse, changes []string, err error) {
	step := &c.plan.Steps[i]
	from := stepOfJob(c.earlier, step.Name)
	if len(c.plan.Steps) == 1 && len(c.earlier.Steps) == 1 {
		from = 0
	}
	why, err := c.stepDifference(ctx, step, from, reusable)
	if why == "" && err == nil {
		why, err = c.serviceDifference(ctx, i)
	}
	changes = slices.Repeat([]string{why}, step.Size())
	if why != "" || err != nil {
		return offer, changes, err
	}
	earlier := &c.earlier.Plan.Steps[from]
	offer.From, offer.Round = from, earlier.Round()
	want := wanted{spec: step.Template(), work: work(step.Template()), volumes: readOnlyVolumes(c.view, step.Template()), temporary: step.Temporary}
	want.reusable = reusable != nil && *reusable
	for _, v := range want.volumes {
		offer.Volumes = append(offer.Volumes, fsm.VolumeUse{Name: v.Name, Read: v.Version})
	}
	elements := &elementComparison{comparison: c, step: step, before: earlier, elements: jobs.ElementsOf(step), oldElements: jobs.ElementsOf(earlier), noticed: &c.hints[i], reads: map[string]bool{}}
	partners := c.partnerChecks(i, from)
	chosen, sameLineage := c.tasksOf(i), c.lineage(i, from)
	for position := range changes {
		if chosen[position] != 0 {
			continue
		}
		at, unmatched, err := elements.match(ctx, position)
		if err != nil {
			return offer, nil, err
		}
		if unmatched != "" {
			changes[position] = unmatched
			continue
		}
		t := fsm.FindJobTask(c.view, c.earlierStep(from), at)
		ran, why, err := c.earlierTask(ctx, t)
		if why == "" && err == nil {
			why, err = c.taskDifference(ctx, t, ran, &want)
		}
		if why == "" && err == nil {
			why, err = elements.difference(ctx, position, at)
		}
		if why == "" && err == nil {
			why, err = c.partnerDifference(ctx, partners, position, at)
		}
		if why == "" && err == nil {
			why = cmp.Or(sizeDifference(step, &ran.spec, &want), c.programsDifference(ctx, ran.TaskView, &want))
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return offer, nil, err
		}
		if why == "" && !sameLineage(position, at, t.ID) {
			why = needRunsAgain
		}
		if why == "" {
			chosen[position] = t.ID
		}
		// The state machine passes over a failed task itself, so that need not end a run.
		offered := why == "" || t.End != 0 && t.End != fsm.Succeeded
		if offered {
			offer.Runs = extend(offer.Runs, position, at)
		}
		changes[position] = why
	}
	for _, run := range c.fit(&offer, step.HasKeys()) {
		for position := run.Position; position < run.Position+run.Count; position++ {
			changes[position] = cmp.Or(changes[position], "the unchanged tasks are too scattered to list")
			chosen[position] = 0
		}
	}
	return offer, changes, nil
}

// extend adds an element to some runs.
func extend(runs []fsm.ReuseRun, position, from int) []fsm.ReuseRun {
	if n := len(runs); n > 0 {
		if last := &runs[n-1]; last.Position+last.Count == position && last.From+last.Count == from {
			last.Count++
			return runs
		}
	}
	return append(runs, fsm.ReuseRun{Position: position, From: from, Count: 1})
}

// fit shortens an offer to the space that is left in the command, and returns the runs that it leaves out.
func (c *comparison) fit(offer *fsm.StepReuse, pack bool) (leftOut []fsm.ReuseRun) {
	runs := offer.Runs
	if !pack {
		n := min(len(runs), c.runBytesLeft/fsm.ReuseRunBytes)
		offer.Runs = slices.Clone(runs[:n])
		c.runBytesLeft -= n * fsm.ReuseRunBytes
		return runs[n:]
	}
	offer.Pack(runs)
	for len(offer.Packed) > c.runBytesLeft {
		offer.Pack(runs[:offer.PackedRuns*3/4])
	}
	c.runBytesLeft -= len(offer.Packed)
	return runs[offer.PackedRuns:]
}

// stepDifference says why none of a step's tasks can be kept, or returns "".
func (c *comparison) stepDifference(ctx context.Context, step *fsm.StepPlan, from int, reusable *bool) (string, error) {
	spec := step.Template()
	switch {
	case reusable != nil && !*reusable:
		return "the step is not reusable", nil
	case step.Serves:
		return "it is a service, which runs if one of its users does", nil
	case from < 0:
		return "the step is new", nil
	case reusable == nil && unseen(spec) != "":
		return unseen(spec) + ", which may have changed: mark the step as reusable to keep its results anyway", nil
	}
	earlier := &c.earlier.Plan.Steps[from]
	switch {
	case (len(step.Array) > 0) != (len(earlier.Array) > 0) || (step.Lines != "") != (earlier.Lines != ""):
		return "its array has changed", nil
	case !slices.Equal(step.KeyColumns, earlier.KeyColumns):
		return "the columns of its key have changed", nil
	case !slices.Equal(c.dependencies(c.plan, step), c.dependencies(&c.earlier.Plan, earlier)):
		return needsChanged, nil
	}
	var changed []string // variables that few commands read
	if arraySizeChanged(step, earlier) {
		changed = append(changed, arraySizeVariable)
	}
	if c.earlier.ScheduledAt != 0 {
		changed = append(changed, "HOLDFAST_SCHEDULED_AT")
	}
	for _, variable := range changed {
		if found, err := c.content.mentions(ctx, spec, variable); found || err != nil {
			return "it reads " + variable + ", which has changed", err
		}
	}
	return "", nil
}

// arraySizeChanged reports whether the tasks of two steps get different values of arraySizeVariable.
func arraySizeChanged(step, earlier *fsm.StepPlan) bool {
	return !step.HasKeys() && step.Size() != earlier.Size()
}

// sizeDifference says why a task may have done another share of its array's work than it would now, or returns "".
// Searching for the variable's name is not enough, because a program in an image or an archive can read it.
func sizeDifference(step *fsm.StepPlan, ran *fsm.Spec, want *wanted) string {
	if want.reusable || step.HasKeys() || len(step.Array) == 0 || ran.Element == nil {
		return ""
	}
	if jobs.ArraySize(ran, ran.Element.ArraySize) == jobs.ArraySize(want.spec, step.Size()) {
		return ""
	}
	return arraySizeVariable + " has changed: give the step a key, or mark it as reusable to keep its results anyway"
}

// wanted is what the tasks of a step have in common.
type wanted struct {
	spec      *fsm.Spec
	work      *fsm.Spec
	volumes   []fsm.Volume
	temporary bool
	reusable  bool // the step says so
	objects   bucketoutput.Verifier
	programs  *nodePrograms // nil until a task needs them
}

// pastTask is a successful task of the earlier job.
type pastTask struct {
	*fsm.TaskView
	spec fsm.Spec
}

// earlierTask reads an element's task, or says why that cannot be kept.
func (c *comparison) earlierTask(ctx context.Context, t fsm.JobTask) (_ *pastTask, why string, _ error) {
	switch t.End {
	case fsm.Succeeded:
	case 0:
		return nil, "it has not finished in the earlier job", nil
	default:
		return nil, "it did not succeed in the earlier job", nil
	}
	namespace := c.plan.Namespace
	view, err := c.FindTask(ctx, namespace, t.ID)
	task := &pastTask{TaskView: view}
	if view == nil || fsm.Unmarshal(view.SpecBytes, &task.spec) != nil {
		return nil, "its earlier result has expired", err
	}
	if !c.isFormer() && !c.mayRead(task.Owner) {
		return nil, "you may not read its earlier result", nil
	}
	return task, "", nil
}

// taskDifference looks at a task's own spec, because a retry may have changed its step's.
func (c *comparison) taskDifference(ctx context.Context, t fsm.JobTask, ran *pastTask, want *wanted) (string, error) {
	task, spec := ran.TaskView, ran.spec
	if err := c.content.adoptEqualTrees(ctx, want.spec, &spec); err != nil {
		return "", err
	}
	if why := cmp.Or(workDifference(want.work, work(&spec)), volumeDifference(want.volumes, task), limitDifference(want.spec, &spec, task.Result)); why != "" {
		return why, nil
	}
	if want.temporary && t.Outputs == fsm.OutputsGone {
		return "", nil // the state machine computes them again if they are needed
	}
	if stored, err := archive.Feature.Of(c.Host).HasResult(ctx, task, len(spec.Outputs) > 0); !stored {
		return "its earlier outputs or logs are no longer stored", err
	}
	return c.objectsDifference(ctx, task.ID, want)
}

// warnings says what the comparison could not see.
func (c *search) warnings(offer *fsm.Reuse) (warnings []string) {
	kept := fsm.PlanReuse(c.view, c.plan, c.caller.Principal, offer)
	for i := range c.plan.Steps {
		step := &c.plan.Steps[i]
		if c.hints[i].moved {
			warnings = append(warnings, fmt.Sprintf("lines or rows of step %s have moved, so they run again: give the step a key to match them by name", step.Name))
		}
		if kept.Kept(i) == 0 {
			continue
		}
		if c.hints[i].requoted {
			warnings = append(warnings, fmt.Sprintf("reused tasks of step %s had the same values, but spelled otherwise in %s: if they depend on that, mark the step as not reusable", step.Name, arrayLineVariable))
		}
	}
	return warnings
}
