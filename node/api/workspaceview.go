package api

import (
	"cmp"
	"context"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/workdir"
	"holdfast/node/internal/workspace"
	"holdfast/node/scheduler"
)

// recordOf returns the current record of a workspace. One that has been deleted
// meanwhile looks stopped.
func (s *server) recordOf(w fsm.Workspace) fsm.WorkspaceRecord {
	if r, ok := s.host.State.Workspace(w.Key()); ok && r.CreatedAt == w.CreatedAt && r.Owner == w.Owner {
		return r
	}
	return fsm.WorkspaceRecord{Workspace: w}
}

func (s *server) workspaceSpec(w fsm.Workspace) *fsm.Spec { return s.recordOf(w).Spec() }

func timeOrNil(unixNano int64) *time.Time {
	if unixNano == 0 {
		return nil
	}
	return new(time.Unix(0, unixNano).UTC())
}

func (s *server) showWorkspace(c *call, w fsm.Workspace) client.Workspace {
	return s.showRecord(c, s.recordOf(w))
}

func (s *server) showRecord(c *call, w fsm.WorkspaceRecord) client.Workspace {
	out := client.Workspace{
		Name: w.Name, Namespace: w.Namespace, Owner: w.Owner, Task: w.Task.String(), State: "stopped", Phase: string(w.Phase()),
		IdleTimeout: client.Duration(w.IdleTimeout), CreatedAt: time.Unix(0, w.CreatedAt).UTC(), SavedAt: timeOrNil(w.SavedAt),
		SaveError: w.State.SaveError, RolledBack: w.State.Rollback.Happened(), Deadline: timeOrNil(w.State.Deadline),
		Notice: workspace.Notice(w, true),
	}
	if spec := w.Spec(); spec != nil {
		shown := specOf(spec)
		out.Image = shown.Image
		out.Runtime = shown.Runtime
		out.MemorySize = s.memorySize(w.Namespace, w.State.Memory.Image())
		out.Resources = shown.Resources
		out.DiskBytes = workdir.Bytes(spec)
		out.InMemory = spec.DiskBytes == 0
	}
	if len(w.State.Labels) > 0 {
		out.Labels = new(client.WorkspaceLabels(labelMap(w.State.Labels)))
	}
	if w.State.DeleteAtDeadline {
		out.OnDeadline = "delete"
	} else if w.State.Deadline != 0 {
		out.OnDeadline = "stop"
	}
	// Whoever knows the digest can download the blob.
	if b, r := fsm.FindBlob(s.host.State, w.Namespace, w.Blob); r.Code == fsm.OK && s.pipe.Check(c.Caller, readWorkspaceAction, workspaceResource(w.Workspace)) == nil {
		out.Save = &client.Blob{Digest: b.Digest, Size: b.Size, Namespace: w.Namespace}
	}
	if w.Ended() {
		out.Notice = workspace.JoinNotices(s.whyEnded(w.Task), out.Notice)
	} else {
		out.State = nameOf(stateNames, w.Run.State)
		out.Attempt = int(w.Run.Attempt)
		out.Node = string(w.Run.Node)
	}
	if failure := workspace.FailedStart(w); failure != "" {
		out.State = "queued"
		out.Waiting = failure
	} else if out.State == "queued" {
		out.Waiting = s.whyWorkspaceWaits(w)
	}
	if w.State.Dirty && out.State != "running" {
		out.UnsavedSince = cmp.Or(out.SavedAt, &out.CreatedAt)
	}
	return out
}

// showWorkspaces also asks the nodes about unsaved changes.
func (s *server) showWorkspaces(ctx context.Context, c *call, records ...fsm.WorkspaceRecord) []client.Workspace {
	nodes := map[fsm.NodeID]bool{}
	for _, w := range records {
		if w.Assigned() {
			nodes[w.Run.Node] = true
		}
	}
	ages := workspace.Feature.Of(s.host).Unsaved(ctx, nodes)
	list := make([]client.Workspace, len(records))
	for i, w := range records {
		out := s.showRecord(c, w)
		out.Notice = workspace.JoinNotices(out.Notice, workspace.AbandonedNotice(w))
		switch age, known := ages[w.Task]; {
		case out.State != "running":
		case !w.Durable || !known && w.State.Dirty:
			out.UnsavedSince = cmp.Or(out.SavedAt, new(out.CreatedAt))
		case age > 0:
			out.UnsavedSince = new(s.cfg.Now().Add(-age).UTC())
		}
		list[i] = out
	}
	return list
}

// whyWorkspaceWaits is empty for a workspace that is about to start.
func (s *server) whyWorkspaceWaits(w fsm.WorkspaceRecord) string {
	if why := cmp.Or(workspace.WhyWaiting(w), workdir.Waits(s.host, w.Run)); why != "" {
		return why
	}
	if !s.exceedsQuota(w.Run.Shape) && scheduler.FitsNow(s.host.State.PlanView(0, 0), w.Run.Shape) {
		return ""
	}
	return s.whyQueued(w.Run.Shape)
}

func (s *server) whyEnded(id fsm.TaskID) string {
	task, ok := s.host.State.Task(id)
	switch {
	case !ok:
		return "its task is no longer retained"
	case task.Result != nil && task.Result.Reason == task.EndReason && task.Result.Message != "":
		return task.Result.Message
	}
	return nameOf(reasonNames, task.EndReason)
}

// sessionNotice is the notice for a command in any task.
func (s *server) sessionNotice(session *sessions.Session, spec *fsm.Spec) string {
	w, ok := s.host.State.Workspace(namespaceOf(session.Task) + "/" + spec.Workspace)
	if !ok {
		return ""
	}
	return workspace.CommandNotice(w, session.Fresh)
}
