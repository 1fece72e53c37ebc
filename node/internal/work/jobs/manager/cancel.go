package manager

import (
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

// PlanCancel checks a request to cancel elements of an array, and returns its command.
func PlanCancel(j *fsm.Job, req *client.JobSelection) (*fsm.CancelElements, error) {
	if req.Indexes == "" {
		return nil, problem.InvalidAt("body.indexes", "is required")
	}
	selected, p := selectTasks(j, &client.JobRerun{Step: req.Step, Indexes: req.Indexes}, "body.")
	if p != nil {
		return nil, p
	}
	return &fsm.CancelElements{ID: j.ID, Step: selected.Steps[0], Positions: selected.Positions}, nil
}

// PlanRequeue checks a request to requeue running tasks, and returns its command.
func PlanRequeue(j *fsm.Job, req *client.JobRequeue) (*fsm.RequeueTasks, error) {
	if len(req.Tasks) == 0 || len(req.Tasks) > maxListed {
		return nil, problem.InvalidAt("body.tasks", "has %d, want 1 to %d", len(req.Tasks), maxListed)
	}
	cmd := &fsm.RequeueTasks{ID: j.ID}
	for _, text := range req.Tasks {
		id, err := fsm.ParseTaskID(text)
		if err != nil {
			return nil, problem.InvalidAt("body.tasks", "%s", err)
		}
		cmd.Tasks = append(cmd.Tasks, id)
	}
	return cmd, nil
}
