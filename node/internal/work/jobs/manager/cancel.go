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
