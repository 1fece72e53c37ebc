package taskapi

import (
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/owners"
	"holdfast/node/internal/work/taskspec"
)

// show returns a task as a caller may see it.
func (s *Routes) show(c *core.Call, v *fsm.TaskView, withSpec bool) (*client.Task, error) {
	t, err := showTask(s.state, c.Caller, v, withSpec)
	if err != nil {
		return nil, err
	}
	taskspec.AddTail(v, t, func() string { return owners.WhyOutputIsWithheld(s.host, c.Caller, v) })
	return t, nil
}

// showTask is taskspec.ShowTask with the variables and the names of secrets that a Slurm task leaves to its job.
func showTask(r fsm.Reader, c *pipeline.Caller, v *fsm.TaskView, withSpec bool) (*client.Task, error) {
	t, err := taskspec.ShowTask(c, v, withSpec)
	if err != nil || !withSpec || t.Spec.Slurm == nil {
		return t, err
	}
	if step := slurmStep(r, v); step != nil {
		common := taskspec.Show(step.Template())
		t.Spec.Env, t.Spec.Secrets = common.Env, common.Secrets
	}
	return t, nil
}

// shownSpecBytes bounds the stored size of the spec that showTask returns.
func shownSpecBytes(r fsm.Reader, v *fsm.TaskView) int {
	if step := slurmStep(r, v); step != nil {
		return max(len(v.SpecBytes), len(step.Spec))
	}
	return len(v.SpecBytes)
}

// slurmStep returns nil unless a task is part of a Slurm job that is still retained.
func slurmStep(r fsm.Reader, v *fsm.TaskView) *fsm.StepPlan {
	if !v.Shape.IsSlurm() {
		return nil
	}
	ref := v.Shape.Step
	j, found := fsm.Jobs.Get(r, ref.Job.Key())
	if !found || j.Owner != v.Owner || ref.Step >= len(j.Plan.Steps) {
		return nil
	}
	return &j.Plan.Steps[ref.Step]
}
