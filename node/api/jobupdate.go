package api

import (
	"context"
	"net/http"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
)

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "update-job", access: forJobOwner, namespaced: true, method: http.MethodPatch, path: "/v1/jobs/{id}", tag: "jobs",
			summary: "Change an unfinished job's timeout, priority or parallelism", mutation: true, body: client.JobUpdate{}, problems: jobStartProblems,
			description: "Applies to queued and running tasks too. Also requires submit-task, and the policy must allow the result.",
		}, s.updateJob)
	})
}

func (s *server) updateJob(ctx context.Context, c *call, in *jobBodyInput) (*reply[client.Job], error) {
	var req client.JobUpdate
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	j, err := s.ownJob(ctx, c, in.ID)
	if err != nil {
		return nil, err
	}
	cmd, p := updateCommand(&j, &req)
	if p != nil {
		return nil, p
	}
	var updated []fsm.StepPlan
	cmd.Steps = slices.DeleteFunc(cmd.Steps, func(i int) bool { return j.Steps[i].State.Terminal() })
	for _, i := range cmd.Steps {
		step := j.Plan.Steps[i]
		spec := step.Template()
		cmd.Change(spec)
		sub, p := encoded(spec)
		if p != nil {
			return nil, p
		}
		step.Spec = sub.Spec
		updated = append(updated, step)
	}
	if p := s.readmitSteps(c, &j, updated); p != nil {
		return nil, p
	}
	index, _, err := s.proposeChange(ctx, c, fsm.CmdUpdateJob, in.Key, cmd)
	if err != nil {
		return nil, err
	}
	return s.changedJob(ctx, c, index)
}

func updateCommand(j *fsm.Job, req *client.JobUpdate) (*fsm.UpdateJob, *problem) {
	f := &faults{prefix: "body."}
	cmd := &fsm.UpdateJob{ID: j.ID, RunTimeout: lasting(f, "timeout", req.Timeout, 0, fsm.MaxDuration), MaxParallel: req.MaxParallel}
	if req.Priority != nil {
		cmd.Priority = new(uint8(within(f, "priority", int64(*req.Priority), 0, 100)))
	}
	hasArray := false
	for i, step := range j.Plan.Steps {
		if req.Step == "" || req.Step == step.Name {
			cmd.Steps = append(cmd.Steps, i)
			hasArray = hasArray || len(step.Array) > 0
		}
	}
	if req.MaxParallel != nil {
		within(f, "max_parallel", int64(*req.MaxParallel), 0, fsm.MaxJobTasks)
	}
	switch {
	case len(cmd.Steps) == 0:
		return nil, unknownStep(j, req.Step)
	case *req == client.JobUpdate{Step: req.Step}:
		return nil, invalidAt("body", "give timeout, priority or max_parallel")
	case req.MaxParallel != nil && !hasArray:
		f.add("max_parallel", "applies only to an array")
	}
	return cmd, f.problem()
}
