package deploy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
)

// This file stops the workspaces before all nodes stop together, and starts them afterwards. A node
// that stops with the others has no quorum to store a save, and would lose a sandbox's memory.

// The old cluster's CLI and API are those of its own release.
const (
	workspacesLevel = 2 // the feature level of namespaces and workspaces
	stopLevel       = 3 // and of "workspace stop"
)

func (f *Fleet) runningWorkspaces(ctx context.Context) (running []client.Workspace, _ error) {
	if f.level < workspacesLevel {
		return nil, nil
	}
	namespaces, err := query[client.NamespaceList](ctx, f.control, "", "api", "namespace", "list")
	if err != nil {
		return nil, f.control.failed(err)
	}
	for _, namespace := range namespaces.Namespaces {
		list, err := query[client.WorkspaceList](ctx, f.control, "", "api", "workspace", "list", "--namespace", namespace.Name)
		if err != nil {
			return nil, f.control.failed(err)
		}
		running = append(running, slices.DeleteFunc(list.Workspaces, func(w client.Workspace) bool { return w.State != "running" })...)
	}
	return running, nil
}

// pause saves every workspace, and keeps new work from starting.
func (f *Fleet) pause(ctx context.Context, nodes []client.Node) error {
	// A drain first would move the workspaces from node to node.
	if err := f.stopWorkspaces(ctx); err != nil {
		return err
	}
	for _, m := range f.machines {
		drained := slices.ContainsFunc(nodes, func(n client.Node) bool { return n.ID == m.nodeID && n.State == "draining" })
		if drained {
			continue
		}
		if err := f.startDrain(ctx, m); err != nil { // not every release takes a reason
			return m.failed(err)
		}
	}
	return f.stopWorkspaces(ctx) // any use has started one again
}

func (f *Fleet) stopWorkspaces(ctx context.Context) error {
	running, err := f.runningWorkspaces(ctx)
	if err != nil {
		return err
	}
	command := "stop"
	names := f.pausedWorkspaces()
	if f.level < stopLevel {
		command = "save" // it resumes from that by itself
	} else {
		for _, w := range running {
			names = append(names, w.Namespace+"/"+w.Name)
		}
	}
	if err := f.recordPaused(ctx, names); err != nil {
		return err
	}
	f.control.progress(fmt.Sprintf("saving %d workspace(s)", len(running)))
	var saves errgroup.Group
	saves.SetLimit(f.opt.Parallel)
	for _, w := range running {
		saves.Go(func() error {
			after, err := query[client.Workspace](ctx, f.control, "", "api", "workspace", command, "--namespace", w.Namespace, "--", w.Name)
			if err = cmp.Or(err, unsaved(after)); err != nil {
				return fmt.Errorf("save workspace %s/%s: %w", w.Namespace, w.Name, err)
			}
			return nil
		})
	}
	return saves.Wait()
}

// unsaved says what the stop of a workspace has not saved.
func unsaved(w client.Workspace) error {
	lostMemory := w.Runtime != "" && w.MemorySize == 0 && !w.Unchanged
	if w.UnsavedSince != nil || lostMemory {
		return errors.New(cmp.Or(w.SaveError, w.Notice, "the save is incomplete"))
	}
	return nil
}

// pausedWorkspaces returns those that this or an interrupted run has stopped, as NAMESPACE/NAME.
func (f *Fleet) pausedWorkspaces() (names []string) {
	for _, m := range f.machines {
		if m.Paused != nil {
			names = append(names, *m.Paused...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (f *Fleet) recordPaused(ctx context.Context, names []string) error {
	text, err := json.Marshal(append([]string{}, names...))
	if err != nil {
		return err
	}
	return f.each(f.where((*machine).isServer), func(m *machine) error {
		m.Paused = &names
		return m.send(ctx, "paused", string(text))
	})
}

// unpause undoes pause. A workspace that does not start only gets a note, because its next use starts it.
func (f *Fleet) unpause(ctx context.Context) error {
	if err := f.each(f.machines, func(m *machine) error { return f.reopen(ctx, m) }); err != nil {
		return err
	}
	names := f.pausedWorkspaces()
	f.control.progress(fmt.Sprintf("starting %d workspace(s)", len(names)))
	var mu sync.Mutex
	var starts errgroup.Group
	starts.SetLimit(f.opt.Parallel)
	for _, key := range names {
		starts.Go(func() error {
			namespace, name, _ := strings.Cut(key, "/")
			if err := f.control.do(ctx, "api", "workspace", "start", "--namespace", namespace, "--", name); err != nil {
				mu.Lock()
				defer mu.Unlock()
				f.control.notes = append(f.control.notes, fmt.Sprintf("workspace %s has not started yet: %v", key, err))
			}
			return ctx.Err()
		})
	}
	if err := starts.Wait(); err != nil {
		return err
	}
	for _, m := range f.machines {
		m.Paused = nil
	}
	return f.markServers(ctx, "unmark", "paused")
}

// unpauseAfterFailure returns the old cluster to service. After an interrupt, the next run goes on instead.
func (f *Fleet) unpauseAfterFailure(ctx context.Context) error {
	if ctx.Err() != nil {
		return nil
	}
	return f.unpause(ctx)
}
