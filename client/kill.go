package client

import (
	"context"
	"net/http"
)

// KillRequest names cancelled tasks, or the jobs that they belong to.
type KillRequest struct {
	IDs []string `json:"ids" minItems:"1" maxItems:"1000" doc:"IDs of tasks and jobs"`
}

// KillResult lists what had not yet stopped, and has been sent SIGKILL.
type KillResult struct {
	Tasks []string `json:"tasks"`
	Jobs  []string `json:"jobs,omitempty" doc:"The jobs of those tasks"`
}

// Kill ends the grace period of tasks that were cancelled and are still stopping. It
// takes up to MaxBatch IDs of tasks and jobs, and leaves tasks in any other state alone.
func (c *Client) Kill(ctx context.Context, ids []string, opts ...CallOption) (*KillResult, error) {
	return mutateAs[KillResult](ctx, c, "kill cancelled tasks", http.MethodPost, "/v1/tasks/kill", KillRequest{ids}, opts)
}
