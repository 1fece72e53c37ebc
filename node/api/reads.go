package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/images"
	"holdfast/node/internal/workdir"
)

const (
	defaultWait = 30 * time.Second
	maxWait     = 5 * time.Minute // proxies and clients give up on longer ones
)

func (s *server) registerReads() {
	readProblems := []string{client.CodeNotFound, client.CodeUnavailable, client.CodeStaleTooOld}
	register(s, operation{
		id: "list-tasks", method: http.MethodGet, path: "/v1/tasks", tag: "tasks", namespaced: true,
		summary:     "List tasks",
		description: "A task must match any of the states and all of the labels. Pass a page's cursor to get the next page; paging neither skips nor repeats tasks.",
		repeated:    []string{"state", "label"},
		problems:    readProblems[1:],
	}, s.listTasks)
	register(s, operation{
		id: "get-task", method: http.MethodGet, path: "/v1/tasks/{id}", tag: "tasks", namespaced: true,
		summary: "Get a task", problems: readProblems,
		description: "Returns the task with its spec and, if it is queued, the reason why it waits.",
	}, s.getTask)
	register(s, operation{
		id: "wait-task", method: http.MethodGet, path: "/v1/tasks/{id}/wait", tag: "tasks", namespaced: true, long: true,
		summary:     "Wait for a task to finish",
		description: "Returns the task when it finishes, or its current state when the timeout expires.",
		problems:    readProblems,
	}, s.waitTask)
}

// ReadParams say how fresh an answer must be.
type ReadParams struct {
	Consistency string `query:"consistency" enum:"linearizable,stale" default:"linearizable" doc:"linearizable includes every acknowledged write; stale reads this node's local state"`
	MaxAge      string `query:"max_age" maxLength:"32" example:"2s" doc:"For stale reads: fail if the node's state may be older than this"`
	MinIndex    uint64 `query:"min_index" doc:"Wait until this node has applied at least this log index"`
}

// Freshness is in every answer.
type Freshness struct {
	Index uint64 `header:"Holdfast-Index" doc:"Log index that the response reflects"`
	Age   string `header:"Holdfast-Age" doc:"For stale reads: seconds since the node was last known to be current; omitted if it has not been since startup"`
}

// barrier waits until the state may be read, within the read timeout.
func (s *server) barrier(ctx context.Context, p ReadParams) (Freshness, error) {
	opts := ReadOptions{Stale: p.Consistency == "stale", MinIndex: p.MinIndex}
	if p.MaxAge != "" {
		var age client.Duration
		if err := age.UnmarshalText([]byte(p.MaxAge)); err != nil {
			return Freshness{}, invalidAt("query.max_age", "%s", err)
		}
		if !opts.Stale {
			return Freshness{}, invalidAt("query.max_age", "requires consistency=stale: a linearizable read has no age")
		}
		opts.MaxAge = time.Duration(age)
	}
	ctx, cancel := context.WithTimeout(ctx, s.limits.ReadTimeout)
	defer cancel()
	info, err := s.cfg.Backend.ReadBarrier(ctx, opts)
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) && p.MinIndex > s.cfg.Backend.State().Index() {
			p := newProblem(client.CodeUnavailable, "this node has not applied index %d within %s: try again, or ask another node", p.MinIndex, s.limits.ReadTimeout)
			p.cause = err
			return Freshness{}, p
		}
		return Freshness{}, err
	}
	f := Freshness{Index: info.Index}
	if opts.Stale && info.Age >= 0 { // no age is better than one that nobody knows
		f.Age = strconv.FormatFloat(info.Age.Seconds(), 'f', 3, 64)
	}
	return f, nil
}

type getInput struct {
	TaskPath
	ReadParams
}

func (s *server) getTask(ctx context.Context, c *call, in *getInput) (*taskOutput, error) {
	id, err := taskID(in.ID)
	if err != nil {
		return nil, err
	}
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	view, err := s.requireTask(ctx, c, id)
	if err != nil {
		return nil, err
	}
	out := &taskOutput{Freshness: fresh}
	out.Index = max(out.Index, view.Index) // the state may have gone on since the barrier
	if out.Body, err = taskOf(view, true); err != nil {
		return nil, err
	}
	s.showLine(ctx, c, view, out.Body)
	out.Body.Stopping = s.host.State.Stopping(id)
	if view.State == fsm.Queued && view.RetryAt == 0 {
		var spec fsm.Spec
		if err := fsm.Unmarshal(view.SpecBytes, &spec); err != nil {
			return nil, err
		}
		out.Body.Waiting = s.whyQueued(&spec.Shape) + s.avoidedNodes(id)
	}
	if view.State == fsm.Queued && s.host.Has(blobs.Feature) {
		out.Body.Waiting = cmp.Or(workdir.Waits(s.host, view), out.Body.Waiting)
	} else if view.State == fsm.Running && out.Body.Spec != nil && out.Body.Spec.Image != "" {
		out.Body.Waiting = images.Feature.Of(s.host).Progress(ctx, view)
	}
	return out, nil
}

type waitInput struct {
	TaskPath
	ReadParams
	Timeout string `query:"timeout" maxLength:"32" example:"30s" doc:"Longest wait, at most 5m; default 30s"`
}

func (s *server) waitTask(ctx context.Context, c *call, in *waitInput) (*taskOutput, error) {
	id, err := taskID(in.ID)
	if err != nil {
		return nil, err
	}
	timeout := client.Duration(defaultWait)
	if in.Timeout != "" {
		if err := timeout.UnmarshalText([]byte(in.Timeout)); err != nil {
			return nil, invalidAt("query.timeout", "%s", err)
		}
		if time.Duration(timeout) > maxWait {
			return nil, invalidAt("query.timeout", "is %s, at most %s: wait again", timeout, maxWait)
		}
	}
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	timer := time.NewTimer(time.Duration(timeout))
	defer timer.Stop()
	for {
		// Watch before looking: an end in between closes the channel.
		changed, stop := s.cfg.Backend.WatchTask(id)
		view, err := s.requireTask(ctx, c, id)
		if err != nil {
			stop()
			return nil, err
		}
		over := view.State.Terminal()
		if !over {
			select {
			case <-changed:
			case <-timer.C:
				over = true
				view, err = s.requireTask(ctx, c, id)
			case <-ctx.Done():
				stop()
				return nil, ctx.Err()
			}
		}
		stop()
		if err != nil {
			return nil, err
		}
		if over {
			if _, err := s.pipe.Recheck(ctx, c.Caller, c.op.id, c.route()); err != nil { // it may have waited for minutes
				return nil, err
			}
			// The index of the barrier may be behind the change that ended it.
			out := &taskOutput{Freshness: fresh}
			out.Index = max(out.Index, view.Index)
			out.Body, err = taskOf(view, true)
			return out, err
		}
	}
}
