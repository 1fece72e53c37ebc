package taskcmd

import (
	"context"
	"fmt"
	"slices"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// cancelAll returns a function that gives the outcome of cancelling one of ids.
// A signed-in user has few requests per minute, so their tasks are cancelled in
// batches first. Single requests take over what those leave, and give the errors.
func cancelAll(ctx context.Context, a *cli.App, cl *client.Client, ids []string) func(id string) (*client.Task, error) {
	cancelled, finished := map[string]*client.Task{}, map[string]string{}
	if r, err := a.Resolve(); err == nil && !r.HasToken() && r.Socket == "" && len(ids) > 1 {
		for batch := range slices.Chunk(ids, client.MaxBatch) {
			result, err := cl.CancelBatch(ctx, batch)
			if err != nil {
				break
			}
			for _, t := range result.Cancelled {
				cancelled[t.ID] = &t
			}
			for _, t := range result.Finished {
				finished[t.ID] = t.State
			}
		}
	}
	return func(id string) (*client.Task, error) {
		if t, ok := cancelled[id]; ok {
			return t, nil
		}
		if state, ok := finished[id]; ok {
			return nil, cli.Exit(cli.ExitConflict, fmt.Errorf("task %s has already ended (%s)", id, state))
		}
		return cl.Cancel(ctx, id)
	}
}
