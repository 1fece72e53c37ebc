package manager

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/waiting"
)

// Show is Summary with the job's warnings, and the reasons for which its steps wait.
func (m *Manager) Show(ctx context.Context, c *pipeline.Caller, j fsm.Job) client.Job {
	out := m.Summary(j, m.Host.State.RunningBySteps())
	out.Warnings = m.jobWarnings(&j)
	for i, step := range out.Steps {
		if j.Plan.Steps[i].HasKeys() {
			out.Steps[i].Reason = m.withKeys(ctx, c, &j, i, step.Reason)
		} else if len(j.Steps[i].LostKeys) == 1 && j.Steps[i].State.Terminal() {
			out.Steps[i].Reason = m.withLine(ctx, c, &j, i, step.Reason)
		}
		if m.Host.State.AwaitsStorage(&j, i) {
			setReason(&out.Steps[i], &client.WaitReason{Code: client.WaitStorageQuota, Subject: j.Plan.Namespace, Text: "its further tasks wait for space in the storage quota"})
		}
		if j.Steps[i].Active > 0 && step.Tasks.Running == 0 || awaitsReadiness(&j, i) {
			setReason(&out.Steps[i], m.whyStepWaits(ctx, c, &j, i))
		}
	}
	nodeIsLost := slices.ContainsFunc(m.Host.State.Nodes(), func(n fsm.NodeView) bool { return n.Lost && n.Running > 0 })
	for i, step := range out.Steps {
		if step.Tasks.Running > 0 && (nodeIsLost || movesFiles(j.Plan.Steps[i].Template())) {
			if why := m.whyStepWaits(ctx, c, &j, i); !why.Is(busyCodes...) {
				setReason(&out.Steps[i], why)
			}
			break // each costs a call to another node
		}
	}
	out.WaitingFor = whyJobWaits(&out, func(step int) *client.WaitReason { return out.Steps[step].WaitingFor })
	if jobs.SeesTasks(m.Host, c, &j) {
		out.SlurmFiles = m.failedSlurmFiles(&j)
		showLateNotes(&j, &out)
		m.showColumns(ctx, &j, &out)
	}
	for _, id := range j.Searched[min(1, len(j.Searched)):] {
		out.AlsoSearched = append(out.AlsoSearched, id.String())
	}
	return out
}

// columnsTimeout keeps a job visible while stored files cannot be read.
const columnsTimeout = 2 * time.Second

func (m *Manager) showColumns(ctx context.Context, j *fsm.Job, out *client.Job) {
	ctx, cancel := context.WithTimeout(ctx, columnsTimeout)
	defer cancel()
	for i := range j.Plan.Steps {
		out.Steps[i].Columns = jobs.Columns(ctx, m.Host, j.Plan.Namespace, &j.Plan.Steps[i])
	}
}

// whyJobWaits returns nil if a job has ended or has a running task. It prefers a step that has
// begun, whose reason it asks for, because the later ones only wait for that.
func whyJobWaits(job *client.Job, ofBegunStep func(step int) *client.WaitReason) *client.WaitReason {
	if job.Terminal() || job.Tasks.Running > 0 {
		return nil
	}
	var first *client.WaitReason
	for i, step := range job.Steps {
		if step.State == fsm.Running.String() {
			if why := cmp.Or(ofBegunStep(i), step.WaitingFor); why != nil {
				return why
			}
		}
		if first == nil || first.Is(client.WaitNeeds) && !step.WaitingFor.Is(client.WaitNeeds) {
			first = cmp.Or(step.WaitingFor, first)
		}
	}
	return first
}

// whyStepWaitsInList is whyStepWaits for many jobs at once, as waiting.ReasonInList is.
func (m *Manager) whyStepWaitsInList(c *pipeline.Caller, j *fsm.Job, step int) *client.WaitReason {
	task, found := m.Host.State.Task(m.firstUnfinished(j, step))
	switch {
	case !found:
		return nil
	case !jobs.SeesTasks(m.Host, c, j):
		return waiting.ForShape(m.Host.State, task.Shape)
	}
	return waiting.ReasonInList(m.Host, task)
}

// busyCodes are no news about a step that has running tasks.
var busyCodes = []string{client.WaitTurn, client.WaitCapacity, client.WaitQuota, client.WaitRetry}

// setReason ignores nil.
func setReason(step *client.JobStep, why *client.WaitReason) {
	if why != nil {
		step.Reason, step.WaitingFor = why.Text, why
	}
}

// briefTask is the age below which a transfer is not worth a mention. In a large array, one is always under way.
const briefTask = 3 * time.Second

func movesFiles(spec *fsm.Spec) bool {
	return spec.Image != nil || spec.StdinBlob != "" || len(spec.Inputs)+len(spec.Outputs)+len(spec.Shape.Volumes)+len(spec.Mounts) > 0
}

// whyStepWaits returns the reason of a step's first unfinished task. A caller who may not
// see that task gets only what follows from the step's shape.
func (m *Manager) whyStepWaits(ctx context.Context, c *pipeline.Caller, j *fsm.Job, step int) *client.WaitReason {
	task, found := m.Host.State.Task(m.firstUnfinished(j, step))
	switch {
	case !found:
		return nil
	case task.State == fsm.Queued && !jobs.SeesTasks(m.Host, c, j):
		return waiting.ForShape(m.Host.State, task.Shape)
	case task.State == fsm.Queued:
		return waiting.Reason(m.Host, task, attempt.Status{})
	case !jobs.SeesTasks(m.Host, c, j):
		return nil
	}
	why := waiting.Reason(m.Host, task, attempt.StatusOf(ctx, m.Host, task))
	brief := m.Host.ClusterTime().Sub(time.Unix(0, task.StartedAt)) < briefTask
	if why == nil || brief && why.Is(client.WaitFetching, client.WaitStoring) {
		return nil
	}
	why.Text = fmt.Sprintf("task %s: %s", task.ID, why.Text)
	return why
}

// firstUnfinished returns 0 if a step has no such task.
func (m *Manager) firstUnfinished(j *fsm.Job, step int) fsm.TaskID {
	for _, t := range fsm.JobTasks(m.Host.State, fsm.StepRef{Job: j.ID, Step: step}, 0) {
		if t.End == 0 {
			return t.ID
		}
	}
	return 0
}

// withLine is withKeys for an array without keys. It adds the line of the task that the reason names.
func (m *Manager) withLine(ctx context.Context, c *pipeline.Caller, j *fsm.Job, step int, reason string) string {
	position := j.Steps[step].LostKeys[0].Position
	line := jobs.VisibleLine(ctx, m.Host, c, j, step, position)
	if line == "" {
		return reason
	}
	index := j.Plan.Steps[step].Index(position)
	return strings.Replace(reason, fmt.Sprintf("(index %d)", index), fmt.Sprintf("(index %d: %.200q)", index, line), 1)
}

// Summary returns a job as lists show it. running is from RunningBySteps.
func (m *Manager) Summary(j fsm.Job, running map[fsm.StepRef]int) client.Job {
	out := client.Job{
		ID: j.ID.String(), Name: j.Plan.Name, Namespace: j.Plan.Namespace, Owner: j.Owner, State: StateName(j.State),
		Schedule: j.Schedule, ScheduledAt: display.OptionalTime(j.ScheduledAt), SubmittedAt: display.Time(j.SubmittedAt), FinishedAt: display.OptionalTime(j.FinishedAt),
	}
	out.Locks = showLocks(&j)
	if j.ReusedFrom != 0 {
		out.ReusedFrom = j.ReusedFrom.String()
	}
	names := func(needs []fsm.Need) (list []string) {
		for _, n := range needs {
			_, name := j.Plan.NeedName(n)
			if n.Role == "" && !n.List || !slices.Contains(list, name) {
				list = append(list, name)
			}
		}
		return list
	}
	hold, isRestored := j.Hold(m.Host.State)
	for i, p := range j.Steps {
		plan, ref := &j.Plan.Steps[i], fsm.StepRef{Job: j.ID, Step: i}
		step := client.JobStep{Name: plan.Name, State: StateName(p.State), Reason: p.Reason, Needs: names(plan.Needs), Array: len(plan.Array) > 0}
		spec := plan.Template()
		step.Key = shownColumns(plan)
		step.FindsItems = plan.FindsElements()
		step.HasOutputs = len(spec.Outputs) > 0
		step.OutputTo = destinationOf(spec)
		step.TemporaryOutputs = plan.Temporary
		step.UnmetNeeds = m.unmetNeeds(&j, i)
		step.Priority = int(spec.Shape.Priority)
		step.Timeout = client.Duration(spec.Shape.RunTimeout)
		step.MaxParallel = plan.MaxParallel
		out.Held = out.Held || spec.Shape.Held && !p.State.Terminal()
		stalled := plan.Start.KeepWaiting && p.State == fsm.Running && p.Active == 0
		switch why := m.startReason(&j, i); {
		case isRestored && p.Active == 0 && !p.State.Terminal():
			setReason(&step, &client.WaitReason{Code: client.WaitRestore, Subject: hold.Ref(), Text: hold.Explain()})
		case why != nil:
			setReason(&step, why)
		case p.Active == 0 && len(p.Waits) == 0 && m.lingeringNote(&j, i) != "":
			setReason(&step, &client.WaitReason{Code: client.WaitStopping, Text: "it waits for its earlier run to stop" + m.lingeringNote(&j, i)})
		case p.State == fsm.Queued && len(p.Waits) > 0:
			needs := strings.Join(names(p.Waits), ", ")
			setReason(&step, &client.WaitReason{Code: client.WaitNeeds, Subject: needs, Text: "it needs " + needs + cmp.Or(m.lingeringNote(&j, i), m.lostNodeNote(p.Waits[0]))})
		case spec.Shape.Held && p.Active == 0 && !p.State.Terminal():
			setReason(&step, &client.WaitReason{Code: client.WaitHeld, Text: "its job is held: see holdfast job release"})
		case whyLateStepWaits(&j, i) != nil:
			setReason(&step, whyLateStepWaits(&j, i))
		case p.State == fsm.Succeeded && plan.Size() == 0:
			step.Reason = "it has no tasks, because no items were found"
		case whyServicesWait(&j, i) != nil:
			setReason(&step, whyServicesWait(&j, i))
		case (p.State == fsm.Queued || stalled) && slices.ContainsFunc(plan.Needs, func(n fsm.Need) bool { return n.Each }):
			needs, partners := strings.Join(step.Needs, ", "), "the one of its index"
			if plan.HasKeys() {
				partners = "those of its key"
			}
			setReason(&step, &client.WaitReason{Code: client.WaitNeeds, Subject: needs, Text: "each task needs " + partners + " in " + needs})
		case p.State == fsm.Queued:
			setReason(&step, &client.WaitReason{Code: client.WaitQueue, Text: "it waits for space in the queue"})
		case !step.Array && p.Next+p.Succeeded > 0:
			step.Task = fsm.FindJobTask(m.Host.State, ref, 0).ID.String()
		}
		showService(&j, i, spec, &step)
		if wasSpared(&p) {
			out.Steps = append(out.Steps, step)
			continue
		}
		for _, n := range []*client.JobCounts{&step.Tasks, &out.Tasks} {
			n.Total += plan.Size()
			n.SizeUnknown = n.SizeUnknown || plan.SizeUnknown()
			n.Running += min(running[ref], p.Active)
			n.Succeeded += p.Succeeded
			n.Reused += p.Reused
			display.AddPreemptions(&n.Preemptions, p.Preemptions)
			n.Failed += p.Failed
			n.Cancelled += p.Cancelled
			n.Pending = n.Total - n.Running - n.Finished()
		}
		out.Steps = append(out.Steps, step)
	}
	return out
}

func (m *Manager) unmetNeeds(j *fsm.Job, step int) (list []client.UnmetNeed) {
	for _, unmet := range m.Host.State.UnmetNeeds(j, step) {
		var need client.UnmetNeed
		need.Kind, need.Name = j.Plan.NeedName(unmet.Need)
		if unmet.State != 0 {
			need.State = unmet.State.String()
		}
		list = append(list, need)
	}
	return list
}

// StateName is the word for the state of a job or a step.
func StateName(state fsm.TaskState) string {
	if state == fsm.Queued {
		return "waiting"
	}
	return state.String()
}

// jobWarnings repeats the warnings of a job's results, and names the nodes on which its
// failures gather, and its stale results.
func (m *Manager) jobWarnings(j *fsm.Job) (warnings []string) {
	for i, step := range j.Steps {
		if step.Warned > 0 {
			warnings = append(warnings, fmt.Sprintf("%d task(s) of step %s succeeded with a warning, starting with %s", step.Warned, j.Plan.Steps[i].Name, step.FirstWarning))
		}
		for _, f := range step.Failing {
			if f.Suspect() {
				warnings = append(warnings, fmt.Sprintf("the last %d attempts of step %s on node %s failed, while %d succeeded on other nodes: unless those tasks fail elsewhere too, check that node, or drain it",
					f.Failures, j.Plan.Steps[i].Name, display.NodeName(m.Host.State, f.Node), f.Elsewhere))
			}
		}
	}
	if j.State != fsm.Succeeded || !needsJob(j, func(id fsm.JobID) bool { return id != 0 }) {
		return warnings
	}
	rerun := fsm.PlanRerun(m.Host.State.View(), j, &fsm.RerunJob{ID: j.ID})
	for i, step := range j.Plan.Steps {
		if rerun.Reopens(i) && step.Start.OrderOnly {
			return append(warnings, fmt.Sprintf("it is stale, because what it needs ran again after it: holdfast job retry --all %s", j.ID))
		}
		if rerun.Reopens(i) {
			return append(warnings, fmt.Sprintf("step %s is stale, because what it needs was retried after it ran: holdfast job retry %s", step.Name, j.ID))
		}
	}
	return warnings
}
