package mcpserver

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/work/waiting"
)

const maxNamedHolders = 8

// whyQueued says why a workspace waits to start, and what to do. It is "" unless the workspace is queued.
func (c *call) whyQueued(ctx context.Context, workspace string) string {
	caller := requestOf(ctx).Caller
	w, _ := c.host.State.Workspace(caller.Namespace + "/" + workspace)
	if w.Ended() || w.Assigned() || w.Run.RetryAt != 0 {
		return ""
	}
	why := waiting.ForShape(c.host.State, w.Run.Shape)
	if !why.Is(client.WaitQuota) || c.host.Pipeline.Check(caller, "list-tasks", pipeline.Resource{}) != nil {
		return why.Text + ". See cluster_status, and try again"
	}
	return fmt.Sprintf("%s, which is held by %s. Try again later, or free some of yours with workspace_stop or cancel_task", why.Text, quotaHolders(c.host.State, caller.Namespace))
}

// defaultTaskTimeout stays within what the caller's namespace allows.
func (c *call) defaultTaskTimeout(ctx context.Context) time.Duration {
	n, _ := fsm.FindNamespace(c.host.State, requestOf(ctx).Caller.Namespace)
	return min(cmp.Or(n.Quota.MaxTimeout, defaultTimeout), defaultTimeout)
}

// quotaHolders names the running workspaces, sweeps and tasks of a namespace, the largest first.
func quotaHolders(state *fsm.State, namespace string) string {
	workspaces := map[fsm.TaskID]string{}
	for w := range fsm.Workspaces.Scan(state, namespace+"/", "") {
		workspaces[w.Task] = w.Name
	}
	held := map[string]fsm.Resources{}
	for _, h := range state.HoldingsIn(fsm.ShapeNamespace(namespace)) {
		name := "task " + h.Task.String()
		if job := h.Shape.Step.Job; job != 0 {
			name = "sweep " + job.String()
		} else if workspaces[h.Task] != "" {
			name = "workspace " + workspaces[h.Task]
		}
		held[name] = held[name].Plus(h.Shape.Charge(), 1)
	}
	names := slices.SortedFunc(maps.Keys(held), func(a, b string) int {
		return cmp.Or(cmp.Compare(held[b].CPUMillis, held[a].CPUMillis), cmp.Compare(held[b].MemoryBytes, held[a].MemoryBytes), cmp.Compare(a, b))
	})
	var parts []string
	for _, name := range names[:min(len(names), maxNamedHolders)] {
		parts = append(parts, fmt.Sprintf("%s (%d cpu_millis, %d MiB)", name, held[name].CPUMillis, held[name].MemoryBytes>>20))
	}
	if more := len(names) - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return cmp.Or(strings.Join(parts, ", "), "no running task")
}

// explainUnstarted replaces the error of a command whose new workspace never got a node.
func (c *call) explainUnstarted(ctx context.Context, workspace string, cause error) error {
	w, _ := c.host.State.Workspace(requestOf(ctx).Caller.Namespace + "/" + workspace)
	neverOpened := w.State.CopyTask == 0
	why := c.whyQueued(ctx, workspace)
	if !client.IsConflict(cause) || !neverOpened || why == "" {
		return cause
	}
	return fmt.Errorf("nothing ran, because the command's sandbox could not start: %s", why)
}
