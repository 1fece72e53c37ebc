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
		return why.Text + ". Try again later; cluster_status shows the free capacity"
	}
	return fmt.Sprintf("%s, which is held by %s. Try again later; workspace_stop frees what a workspace of yours holds; cancel_task ends a task", why.Text,
		cmp.Or(quotaHolders(c.host.State, caller.Namespace, func(fsm.Holding) bool { return true }), "no running task"))
}

// defaultTaskTimeout stays within what the caller's namespace allows.
func (c *call) defaultTaskTimeout(ctx context.Context) time.Duration {
	return min(cmp.Or(c.maxTimeout(ctx), defaultTimeout), defaultTimeout)
}

// maxTimeout is 0 if the caller's namespace has no limit.
func (c *call) maxTimeout(ctx context.Context) time.Duration {
	n, _ := fsm.FindNamespace(c.host.State, requestOf(ctx).Caller.Namespace)
	return n.Quota.MaxTimeout
}

// ownHoldersHint names the workspaces that hold quota for which their owner's queued work waits.
func (c *call) ownHoldersHint(ctx context.Context, owner string, queued *fsm.Shape) []string {
	caller := requestOf(ctx).Caller
	mayList := func(action string) bool { return c.host.Pipeline.Check(caller, action, pipeline.Resource{}) == nil }
	if !mayList("list-workspaces") && !mayList("list-tasks") {
		return nil
	}
	holders := quotaHolders(c.host.State, caller.Namespace, func(h fsm.Holding) bool { return h.Owner == owner && h.Shape.IsWorkspace() })
	if holders == "" || !waiting.ForShape(c.host.State, queued).Is(client.WaitQuota) {
		return nil
	}
	hint := fmt.Sprintf("It waits for quota, some of which is held by its owner's %s.", holders)
	if owner == caller.Principal {
		hint += " workspace_stop frees that and keeps the workspace's files, and queued work has its own copy of them."
	}
	return []string{hint}
}

// quotaHolders names some of the running workspaces, sweeps and tasks of a namespace, the largest first.
func quotaHolders(state *fsm.State, namespace string, include func(fsm.Holding) bool) string {
	workspaces := map[fsm.TaskID]string{}
	for w := range fsm.Workspaces.Scan(state, namespace+"/", "") {
		workspaces[w.Task] = w.Name
	}
	held := map[string]fsm.Resources{}
	for _, h := range state.HoldingsIn(fsm.ShapeNamespace(namespace)) {
		if !include(h) {
			continue
		}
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
	return strings.Join(parts, ", ")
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
