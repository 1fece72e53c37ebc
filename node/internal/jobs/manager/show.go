package manager

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/display"
	"holdfast/node/internal/images"
	"holdfast/node/internal/jobs"
	"holdfast/node/internal/pipeline"
)

// Show is Summary with the job's warnings, and the reasons for which its steps wait.
func (m *Manager) Show(ctx context.Context, c *pipeline.Caller, j fsm.Job) client.Job {
	out := m.Summary(j, m.Host.State.RunningBySteps())
	out.Warnings = m.jobWarnings(&j)
	for i, step := range out.Steps {
		if match := indexInReason.FindStringSubmatch(step.Reason); match != nil {
			index, _ := strconv.Atoi(match[1])
			if line := jobs.VisibleLine(ctx, m.Host, c, &j, i, index-1); line != "" {
				out.Steps[i].Reason = strings.Replace(step.Reason, match[0], fmt.Sprintf("(index %d: %.200q)", index, line), 1)
			}
		}
		if m.Host.State.AwaitsStorage(&j, i) {
			out.Steps[i].Reason = "its further tasks wait for space in the storage quota"
		}
		if j.Steps[i].Active > 0 && step.Tasks.Running == 0 {
			awaited := cmp.Or(m.volumeOfStep(c, &j, i), m.postponementOfStep(c, &j, i))
			out.Steps[i].Reason = cmp.Or(awaited, m.Specs.WhyQueued(&j.Plan.Steps[i].Template().Shape))
		}
	}
	for i, step := range out.Steps {
		if step.Tasks.Running > 0 && movesFiles(j.Plan.Steps[i].Template()) {
			out.Steps[i].Reason = cmp.Or(m.transferOfStep(ctx, c, &j, i), step.Reason)
			break // each costs a call to another node
		}
	}
	return out
}

// volumeOfStep describes the volume that a step's first unfinished task waits for, or is "".
func (m *Manager) volumeOfStep(c *pipeline.Caller, j *fsm.Job, step int) string {
	if len(j.Plan.Steps[step].Template().Shape.Volumes) == 0 || !jobs.SeesTasks(m.Host, c, j) {
		return ""
	}
	return m.Host.State.AwaitedVolume(m.firstUnfinished(j, step))
}

// postponementOfStep says why a step's first unfinished task was postponed, or is "".
func (m *Manager) postponementOfStep(c *pipeline.Caller, j *fsm.Job, step int) string {
	spec := j.Plan.Steps[step].Template()
	if spec.Image == nil && len(spec.Mounts) == 0 || !jobs.SeesTasks(m.Host, c, j) {
		return ""
	}
	task, found := m.Host.State.Task(m.firstUnfinished(j, step))
	if !found || task.RetryAt == 0 {
		return ""
	}
	return task.Postponed()
}

// briefTask is the age below which a transfer is not worth a mention. In a large array, one is always under way.
const briefTask = 3 * time.Second

func movesFiles(spec *fsm.Spec) bool {
	return spec.Image != nil || len(spec.Inputs)+len(spec.Outputs)+len(spec.Shape.Volumes)+len(spec.Mounts) > 0
}

// transferOfStep describes the transfer or pull that a step's first unfinished task waits for, or is "".
func (m *Manager) transferOfStep(ctx context.Context, c *pipeline.Caller, j *fsm.Job, step int) string {
	if !jobs.SeesTasks(m.Host, c, j) {
		return ""
	}
	task, found := m.Host.State.Task(m.firstUnfinished(j, step))
	if !found || task.State != fsm.Running {
		return ""
	}
	if m.Host.ClusterTime().Sub(time.Unix(0, task.StartedAt)) > briefTask {
		if waiting := attempt.StatusOf(ctx, m.Host, task).Waiting; waiting != "" {
			return fmt.Sprintf("task %s: %s", task.ID, waiting)
		}
	}
	if j.Plan.Steps[step].Template().Image == nil {
		return ""
	}
	return images.Feature.Of(m.Host).Progress(ctx, task)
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

var indexInReason = regexp.MustCompile(`\(index (\d+)\)`)

// Summary returns a job as lists show it. running is from RunningBySteps.
func (m *Manager) Summary(j fsm.Job, running map[fsm.StepRef]int) client.Job {
	out := client.Job{
		ID: j.ID.String(), Name: j.Plan.Name, Namespace: j.Plan.Namespace, Owner: j.Owner, State: StateName(j.State),
		Schedule: j.Schedule, ScheduledAt: display.OptionalTime(j.ScheduledAt), SubmittedAt: display.Time(j.SubmittedAt), FinishedAt: display.OptionalTime(j.FinishedAt),
	}
	if j.ReusedFrom != 0 {
		out.ReusedFrom = j.ReusedFrom.String()
	}
	names := func(needs []fsm.Need) (list []string) {
		for _, n := range needs {
			_, name := j.Plan.NeedName(n)
			list = append(list, name)
		}
		return list
	}
	for i, p := range j.Steps {
		plan, ref := &j.Plan.Steps[i], fsm.StepRef{Job: j.ID, Step: i}
		step := client.JobStep{Name: plan.Name, State: StateName(p.State), Reason: p.Reason, Needs: names(plan.Needs), Array: len(plan.Array) > 0}
		spec := plan.Template()
		step.HasOutputs = len(spec.Outputs) > 0
		step.TemporaryOutputs = plan.Temporary
		step.UnmetNeeds = m.unmetNeeds(&j, i)
		step.Priority = int(spec.Shape.Priority)
		step.Timeout = client.Duration(spec.Shape.RunTimeout)
		step.MaxParallel = plan.MaxParallel
		out.Held = out.Held || spec.Shape.Held && !p.State.Terminal()
		switch {
		case p.State == fsm.Queued && len(p.Waits) > 0:
			step.Reason = "it needs " + strings.Join(names(p.Waits), ", ")
		case p.State == fsm.Queued && slices.ContainsFunc(plan.Needs, func(n fsm.Need) bool { return n.Each }):
			step.Reason = "each task needs the one of its index in " + strings.Join(step.Needs, ", ")
		case p.State == fsm.Queued:
			step.Reason = "it waits for space in the queue"
		case !step.Array && p.Next+p.Succeeded > 0:
			step.Task = fsm.FindJobTask(m.Host.State, ref, 0).ID.String()
		}
		for _, n := range []*client.JobCounts{&step.Tasks, &out.Tasks} {
			n.Total += plan.Size()
			n.Running += min(running[ref], p.Active)
			n.Succeeded += p.Succeeded
			n.Reused += p.Reused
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
		if rerun.Reopens(i) {
			return append(warnings, fmt.Sprintf("step %s is stale, because what it needs was retried after it ran: holdfast job retry %s", step.Name, j.ID))
		}
	}
	return warnings
}
