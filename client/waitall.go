package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// WaitRequest names tasks to wait for.
type WaitRequest struct {
	IDs     []string `json:"ids" minItems:"1" maxItems:"1000"`
	Timeout Duration `json:"timeout,omitempty" doc:"Longest wait, at most 5m; default 30s"`
}

// WaitResult has each task of a WaitRequest in one of its lists.
type WaitResult struct {
	Finished []Task   `json:"finished"`
	Pending  []string `json:"pending,omitempty" doc:"Wait for these again"`
	Unknown  []string `json:"unknown,omitempty" doc:"These do not exist, or are no longer retained"`
}

// waitAllSlice is below the usual idle timeout of proxies.
const waitAllSlice = 55 * time.Second

// WaitAll returns tasks in the order of ids once all are terminal. It makes one
// request per 1,000 tasks, and about one more per minute. With an error, it still
// returns the tasks that it knows to be finished; the others are nil.
func (c *Client) WaitAll(ctx context.Context, ids []string, opts ...CallOption) (tasks []*Task, err error) {
	finished := map[string]*Task{}
	for pending := ids; len(pending) > 0 && err == nil; {
		n := min(len(pending), MaxBatch)
		var result WaitResult
		err = c.waitOnce(ctx, pending[:n], &result, opts)
		for i, t := range result.Finished {
			finished[t.ID] = &result.Finished[i]
		}
		pending = slices.Concat(pending[n:], result.Pending)
	}
	for _, id := range ids {
		tasks = append(tasks, finished[id])
		if finished[id] == nil && err == nil {
			err = &Problem{Type: ProblemPrefix + CodeNotFound, Title: "Not found", Status: http.StatusNotFound, Detail: "task " + id + " is unknown or no longer retained"}
		}
	}
	return tasks, err
}

func (c *Client) waitOnce(ctx context.Context, ids []string, result *WaitResult, opts []CallOption) error {
	timeout := waitAllSlice
	if deadline, ok := ctx.Deadline(); ok { // learn what has finished before giving up
		timeout = min(timeout, max(time.Until(deadline)/10*9, 50*time.Millisecond))
	}
	return c.waitFor(ctx, ids, timeout, result, opts)
}

// WaitSome waits until up to MaxBatch tasks are all terminal, or the timeout has
// passed, and says which of them are.
func (c *Client) WaitSome(ctx context.Context, ids []string, timeout time.Duration, opts ...CallOption) (*WaitResult, error) {
	result := new(WaitResult)
	if err := c.waitFor(ctx, ids, timeout, result, opts); err != nil {
		return nil, err
	}
	return result, nil
}

func (c *Client) waitFor(ctx context.Context, ids []string, timeout time.Duration, result *WaitResult, opts []CallOption) error {
	body, err := json.Marshal(WaitRequest{ids, Duration(timeout)})
	if err != nil {
		return err
	}
	r := request{method: http.MethodPost, path: "/v1/tasks/wait", query: c.readQuery(opts), header: http.Header{"Content-Type": {"application/json"}}}
	return c.unary(ctx, fmt.Sprintf("wait for %d tasks", len(ids)), r, body, result, timeout+c.cfg.Timeout)
}
