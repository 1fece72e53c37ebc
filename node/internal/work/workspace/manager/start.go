package manager

import (
	"cmp"
	"context"
	"maps"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/workspace"
)

// Start gives a stopped workspace a new task, and dismisses the notice of one that runs. It accepts a loss.
func (m *Manager) Start(ctx context.Context, c *Request, name string, req client.WorkspaceStart) (*client.Workspace, error) {
	out, err := m.start(ctx, c, name, req)
	if err != nil {
		return nil, err
	}
	return out, m.acceptLoss(ctx, c, out)
}

func (m *Manager) start(ctx context.Context, c *Request, name string, req client.WorkspaceStart) (*client.Workspace, error) {
	w, err := m.Find(ctx, c, c.Action, name)
	if err != nil {
		return nil, err
	}
	if record := m.Record(w); record.Ended() {
		id, err := c.ChangeID(c.Key, c.Body)
		if err != nil {
			return nil, err
		}
		out, failed := m.restartWorkspace(ctx, c, id, record, req)
		if failed == nil || problem.From(failed).Code() != client.CodeConflict {
			return out, failed
		}
		if w, err = m.Find(ctx, c, c.Action, name); err != nil {
			return nil, err
		}
		if w.Task == record.Task || m.Record(w).Ended() { // otherwise another request has started it
			return nil, failed
		}
	}
	// A retry finds the limits already changed.
	now := m.Show(c.Caller, w)
	sameDevices := maps.Equal(mergeDevices(now.Devices.Get(), req.Devices.Get()), now.Devices.Get())
	if !sameDevices || mergeResources(now.Resources, req.Resources) != now.Resources || req.DiskBytes != 0 && req.DiskBytes != now.DiskBytes || req.IdleTimeout != 0 && req.IdleTimeout != now.IdleTimeout {
		return nil, problem.New(client.CodeConflict, "workspace %s is %s: to change its limits, first run holdfast workspace stop %[1]s", w.Name, now.State)
	}
	out := &now
	if now.RolledBack || req.WorkspaceOptions != (client.WorkspaceOptions{}) {
		if out, err = m.changeWorkspace(ctx, c, c.Key, w, req.WorkspaceOptions, true); err != nil {
			return nil, err
		}
	}
	out.Unchanged = true
	return out, nil
}

// restartWorkspace gives a stopped workspace a new task.
func (m *Manager) restartWorkspace(ctx context.Context, c *Request, id fsm.RequestID, w fsm.WorkspaceRecord, change client.WorkspaceStart) (*client.Workspace, error) {
	l, p := m.restartLaunch(c, w, change)
	if p != nil {
		return nil, p
	}
	return m.submitLaunch(ctx, c, id, l)
}

// restartLaunch returns the admitted launch that would start a stopped workspace.
func (m *Manager) restartLaunch(c *Request, w fsm.WorkspaceRecord, change client.WorkspaceStart) (*workspace.Launch, *problem.Error) {
	l, p := newLaunch(w.Name, w.Owner, change)
	if p != nil {
		return nil, p
	}
	l.Create.IdleTimeout = cmp.Or(l.Create.IdleTimeout, w.IdleTimeout)
	spec, err := l.Restart(w)
	if err != nil {
		return nil, launchProblem(err)
	}
	if change.FilesOnly {
		l.Memory = ""
	}
	return l, m.inheritSpec(c, l, spec, change)
}

// startOnUse returns the workspace with its new task, which another request may have started.
func (m *Manager) startOnUse(ctx context.Context, c *Request, w fsm.Workspace, change client.WorkspaceStart) (fsm.Workspace, error) {
	now, ok := m.Host.State.Workspace(w.Key()) // with its final save
	if ok && now.Task == w.Task {
		id, err := c.ChangeID("", nil)
		if err != nil {
			return w, err
		}
		_, err = m.restartWorkspace(ctx, c, id, now, change)
		if stale := m.Refresh(ctx); stale != nil {
			return w, cmp.Or(err, stale)
		}
		now, ok = m.Host.State.Workspace(w.Key())
		if err == nil {
			m.Host.Pipeline.Note(c.Caller, "start-workspace", w.Key(), "ok")
		} else if ok && now.Task == w.Task {
			return w, err
		}
	}
	if !ok || now.CreatedAt != w.CreatedAt || now.Owner != w.Owner {
		return w, problem.New(client.CodeNotFound, "workspace %q has been deleted", w.Name)
	}
	return now.Workspace, nil
}

// Update changes a workspace's labels or deadline.
func (m *Manager) Update(ctx context.Context, c *Request, name string, req client.WorkspaceOptions) (*client.Workspace, error) {
	w, err := m.Find(ctx, c, c.Action, name)
	if err != nil {
		return nil, err
	}
	return m.changeWorkspace(ctx, c, c.Key, w, req, false)
}

func (m *Manager) changeWorkspace(ctx context.Context, c *Request, key string, w fsm.Workspace, o client.WorkspaceOptions, dismiss bool) (*client.Workspace, error) {
	f := &problem.Faults{Prefix: "body."}
	cmd := fsm.UpdateWorkspace{Key: w.Key(), CreatedAt: w.CreatedAt, Options: workspaceOptions(o, f), Dismiss: dismiss}
	if p := f.Problem(); p != nil {
		return nil, p
	}
	if onLoss, _ := workspace.OnLossOf(m.Spec(w)); o.OnLoss != "" && o.OnLoss != string(onLoss) {
		return nil, problem.New(client.CodeConflict, "on_loss can change only when workspace %s starts: stop it, and run holdfast workspace start %[1]s --on-loss %s", w.Name, o.OnLoss)
	}
	cmd.TTLRule = sessions.OptionsOf(ctx).TTLRule
	if _, err := c.ProposeChange(ctx, fsm.CmdUpdateWorkspace, key, cmd); err != nil {
		return nil, err
	}
	return m.currentWorkspace(c, w.Name)
}

// Stop saves and stops a workspace.
func (m *Manager) Stop(ctx context.Context, c *Request, name string, filesOnly bool) (*client.Workspace, error) {
	w, err := m.Find(ctx, c, c.Action, name)
	if err != nil {
		return nil, err
	}
	already := m.Record(w).Ended()
	stop := workspace.Feature.Of(m.Host).Stop
	if filesOnly {
		stop = workspace.Feature.Of(m.Host).StopFilesOnly
	}
	if err := stop(ctx, w, c.Principal, "stopped by "+c.Principal); err != nil {
		return nil, err
	}
	out, err := m.currentWorkspace(c, name)
	if err == nil {
		out.Unchanged = already
	}
	return out, err
}
