package workspaceapi

import (
	"cmp"
	"context"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/display"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/taskspec"
	"holdfast/node/internal/workdir"
	"holdfast/node/internal/workspace"
	"holdfast/node/scheduler"
)

// recordOf returns the current record of a workspace. One that has been deleted
// meanwhile looks stopped.
func (s *Routes) recordOf(w fsm.Workspace) fsm.WorkspaceRecord {
	if r, ok := s.Host.State.Workspace(w.Key()); ok && r.CreatedAt == w.CreatedAt && r.Owner == w.Owner {
		return r
	}
	return fsm.WorkspaceRecord{Workspace: w}
}

func (s *Routes) workspaceSpec(w fsm.Workspace) *fsm.Spec { return s.recordOf(w).Spec() }

func (s *Routes) ShowWorkspace(c *core.Call, w fsm.Workspace) client.Workspace {
	return s.showRecord(c, s.recordOf(w))
}

func (s *Routes) showRecord(c *core.Call, w fsm.WorkspaceRecord) client.Workspace {
	out := client.Workspace{
		Name: w.Name, Namespace: w.Namespace, Owner: w.Owner, Task: w.Task.String(), State: "stopped", Phase: string(w.Phase()),
		IdleTimeout: client.Duration(w.IdleTimeout), CreatedAt: time.Unix(0, w.CreatedAt).UTC(), SavedAt: display.OptionalTime(w.SavedAt),
		SaveError: w.State.SaveError, RolledBack: w.State.Rollback.Happened(), Deadline: display.OptionalTime(w.State.Deadline),
		Notice: workspace.Notice(w, true),
	}
	if spec := w.Spec(); spec != nil {
		shown := taskspec.Show(spec)
		out.Image = shown.Image
		out.Runtime = shown.Runtime
		out.MemorySize = s.memorySize(w.Namespace, w.State.Memory.Image())
		out.Resources = shown.Resources
		out.DiskBytes = workdir.Bytes(spec)
		out.InMemory = spec.DiskBytes == 0
	}
	if len(w.State.Labels) > 0 {
		out.Labels = new(client.WorkspaceLabels(display.Labels(w.State.Labels)))
	}
	if w.State.DeleteAtDeadline {
		out.OnDeadline = "delete"
	} else if w.State.Deadline != 0 {
		out.OnDeadline = "stop"
	}
	// Whoever knows the digest can download the blob.
	if b, r := fsm.FindBlob(s.Host.State, w.Namespace, w.Blob); r.Code == fsm.OK && s.Pipe.Check(c.Caller, readWorkspaceAction, workspace.Resource(w.Workspace)) == nil {
		out.Save = &client.Blob{Digest: b.Digest, Size: b.Size, Namespace: w.Namespace}
	}
	if w.Ended() {
		out.Notice = workspace.JoinNotices(s.whyEnded(w.Task), out.Notice)
	} else {
		out.State = display.Name(display.StateNames, w.Run.State)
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
func (s *Routes) showWorkspaces(ctx context.Context, c *core.Call, records ...fsm.WorkspaceRecord) []client.Workspace {
	nodes := map[fsm.NodeID]bool{}
	for _, w := range records {
		if w.Assigned() {
			nodes[w.Run.Node] = true
		}
	}
	ages := workspace.Feature.Of(s.Host).Unsaved(ctx, nodes)
	list := make([]client.Workspace, len(records))
	for i, w := range records {
		out := s.showRecord(c, w)
		out.Notice = workspace.JoinNotices(out.Notice, workspace.AbandonedNotice(w))
		switch age, known := ages[w.Task]; {
		case out.State != "running":
		case !w.Durable || !known && w.State.Dirty:
			out.UnsavedSince = cmp.Or(out.SavedAt, new(out.CreatedAt))
		case age > 0:
			out.UnsavedSince = new(s.Now().Add(-age).UTC())
		}
		list[i] = out
	}
	return list
}

// whyWorkspaceWaits is empty for a workspace that is about to start.
func (s *Routes) whyWorkspaceWaits(w fsm.WorkspaceRecord) string {
	if why := cmp.Or(workspace.WhyWaiting(w), workdir.Waits(s.Host, w.Run)); why != "" {
		return why
	}
	if !s.specs.ExceedsQuota(w.Run.Shape) && scheduler.FitsNow(s.Host.State.PlanView(0, 0), w.Run.Shape) {
		return ""
	}
	return s.specs.WhyQueued(w.Run.Shape)
}

func (s *Routes) whyEnded(id fsm.TaskID) string {
	task, ok := s.Host.State.Task(id)
	switch {
	case !ok:
		return "its task is no longer retained"
	case task.Result != nil && task.Result.Reason == task.EndReason && task.Result.Message != "":
		return task.Result.Message
	}
	return display.Name(display.ReasonNames, task.EndReason)
}

// sessionNotice is the notice for a command in any task.
func (s *Routes) sessionNotice(session *sessions.Session, spec *fsm.Spec) string {
	w, ok := s.Host.State.Workspace(display.NamespaceOf(session.Task) + "/" + spec.Workspace)
	if !ok {
		return ""
	}
	return workspace.CommandNotice(w, session.Fresh)
}
