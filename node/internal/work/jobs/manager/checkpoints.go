package manager

import (
	"context"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

// checkpointPlan decides which steps of a retry go on from their checkpoints.
type checkpointPlan struct {
	*Manager
	job    *fsm.Job
	cmd    *fsm.RerunJob // with its Specs
	rerun  *fsm.Rerun
	req    *client.JobRerun
	prefix string
}

// complete sets the command's Resume and Outdate.
func (p *checkpointPlan) complete(ctx context.Context) error {
	switch at, choice := p.prefix+"checkpoints", p.req.Checkpoints; {
	case choice != "" && choice != client.KeepCheckpoints && choice != client.DiscardCheckpoints:
		return problem.InvalidAt(at, "must be keep or discard")
	case choice == client.KeepCheckpoints && p.req.All:
		return problem.InvalidAt(at, "cannot be keep with all, which starts every task again")
	}
	for i := range p.job.Plan.Steps {
		isAffected := p.rerun.Reopens(i) || slices.Contains(p.cmd.Steps, i)
		if !isAffected || !p.job.Plan.Steps[i].Template().Resume {
			continue
		}
		if err := p.decide(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

func (p *checkpointPlan) decide(ctx context.Context, i int) error {
	step := &p.job.Plan.Steps[i]
	count, oldest := p.Host.State.Checkpoints(p.rerun, i)
	chosen := ""
	if p.req.Step == "" || p.req.Step == step.Name {
		chosen = p.req.Checkpoints
	}
	startsOver := p.req.All || chosen == client.DiscardCheckpoints
	task, err := p.findCheckpointed(ctx, oldest)
	if err != nil {
		return err
	}
	replaced := p.replacedInput(i)
	if replaced != "" && count > 0 && chosen == "" && !startsOver {
		return problem.New(client.CodeConflict, "%d task(s) of step %s have checkpoints from the earlier %.200q: "+
			"add --checkpoints keep to go on from them, or --checkpoints discard to start again", count, step.Name, replaced)
	}
	changed := chosen != client.KeepCheckpoints && (replaced != "" || p.volumeHasChanged(i, task))
	switch {
	case changed || startsOver && len(p.cmd.Positions) == 0:
		p.cmd.Outdate = append(p.cmd.Outdate, i)
	case !startsOver:
		p.cmd.Resume = append(p.cmd.Resume, i)
	}
	return nil
}

func (p *checkpointPlan) findCheckpointed(ctx context.Context, id fsm.TaskID) (*fsm.TaskView, error) {
	if id == 0 {
		return nil, nil
	}
	return p.FindTask(ctx, p.job.Plan.Namespace, id)
}

// replacedInput names an input of a step that the request gives other content, or returns "".
func (p *checkpointPlan) replacedInput(step int) string {
	if p.cmd.Specs[step] == nil {
		return ""
	}
	return changedInput(p.job.Plan.Steps[step].Template(), p.req.Inputs)
}

// volumeHasChanged reports whether a step would read another version of a volume than a task with a checkpoint did.
func (p *checkpointPlan) volumeHasChanged(step int, task *fsm.TaskView) bool {
	if task == nil || !p.job.State.Terminal() { // a job that runs keeps its versions
		return false
	}
	volumes := readOnlyVolumes(p.Host.State.View(), p.job.Plan.Steps[step].Template())
	if task.Result != nil && len(task.Result.Volumes) > 0 {
		return volumeDifference(volumes, task) != ""
	}
	// The result of a cancelled task has no versions.
	since := max(p.job.SubmittedAt, p.job.Steps[step].Checkpoints.RetriedAt)
	return slices.ContainsFunc(volumes, func(v fsm.Volume) bool { return max(v.CreatedAt, v.UpdatedAt) > since })
}
