package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/identity"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/workdir"
	"holdfast/node/internal/workspace"
	"holdfast/node/policy"
)

const (
	defaultIdleTimeout = 30 * time.Minute
	maxIdleTimeout     = 30 * 24 * time.Hour
	workspacePIDs      = 1024 // by default; concurrent commands share them
	workspaceWait      = 10 * time.Minute
)

var (
	// forOwner keeps operators out of others' sandboxes, which hold their secrets.
	forOwner = policy.Rule{Least: fsm.RoleAdmin, Own: fsm.RoleSubmitter}
	// forOwnerOrOperator is the rule for cancelling a task.
	forOwnerOrOperator = policy.Rule{Least: fsm.RoleOperator, Own: fsm.RoleSubmitter}
)

func workspaceRoute(op operation) operation {
	op.tag, op.namespaced = cmp.Or(op.tag, "workspaces"), true
	op.problems = append(op.problems, client.CodeNotFound, client.CodeConflict, client.CodeUnavailable)
	return op
}

func init() {
	addRoutes(func(s *server) {
		register(s, workspaceRoute(operation{
			id: "create-workspace", access: forSubmitter, method: http.MethodPost, path: "/v1/workspaces", status: http.StatusCreated,
			summary: "Create a workspace", mutation: true, body: client.WorkspaceRequest{}, maxBody: s.limits.MaxSpecBody,
			problems:    []string{client.CodeGrantDenied, client.CodeQueueFull},
			description: "Takes the workspace's name, and optionally spec, idle_timeout and from.",
		}), s.createWorkspace)
		register(s, workspaceRoute(operation{
			id: "list-workspaces", access: forViewer, method: http.MethodGet, path: "/v1/workspaces", summary: "List workspaces",
			description: "Includes stopped workspaces.",
		}), s.listWorkspaces)
		register(s, workspaceRoute(operation{
			id: "get-workspace", access: forViewer, method: http.MethodGet, path: "/v1/workspaces/{name}", summary: "Show a workspace",
			description: "Returns the workspace with its state and last save.",
		}), s.getWorkspace)
		register(s, workspaceRoute(operation{
			id: "wait-workspace", access: forViewer, method: http.MethodGet, path: "/v1/workspaces/{name}/wait",
			summary: "Wait until a workspace takes commands", long: true,
			description: "Waits for up to 10 minutes.",
		}), s.waitWorkspace)
		register(s, workspaceRoute(operation{
			id: "save-workspace", access: forOwnerOrOperator, method: http.MethodPost, path: "/v1/workspaces/{name}/save",
			summary: "Store a workspace's files as a blob", mutation: true, long: true, rate: pipeline.RateFiles,
			description: "Commands keep running meanwhile.",
		}), s.saveWorkspace)
		register(s, workspaceRoute(operation{
			id: "delete-workspace", access: forOwnerOrOperator, method: http.MethodDelete, path: "/v1/workspaces/{name}",
			summary: "Stop a workspace and discard its files", mutation: true, status: http.StatusNoContent,
			description: "Submitters delete their own workspaces, and operators any.",
		}), s.deleteWorkspace)
	})
}

// WorkspacePath is the path of one workspace.
type WorkspacePath struct {
	Name string `path:"name" maxLength:"63"`
}

func workspaceResource(w fsm.Workspace) pipeline.Resource {
	return pipeline.Resource{Kind: "workspace", Name: w.Name, Namespace: w.Namespace, Owner: w.Owner}
}

// authorizeOwned checks an action on one object. What only admins may do to
// others' objects needs a recent second factor, like their other changes.
func (s *server) authorizeOwned(c *call, action string, r pipeline.Resource) error {
	check := s.pipe.Authorize
	if c.op.mutation {
		check = s.pipe.Check
	}
	err := check(c.Caller, action, r)
	if _, ownOnly := s.pipe.RoleHolds(fsm.RoleOperator, action); err == nil && ownOnly && c.op.mutation && c.Session != "" && r.Owner != c.Principal {
		return identity.Feature.Of(s.host).RequireStepUp(c.Caller)
	}
	return err
}

// findWorkspace returns a current workspace on which the caller holds an action.
func (s *server) findWorkspace(ctx context.Context, c *call, action, name string) (fsm.Workspace, error) {
	c.target = cmp.Or(c.target, c.Namespace+"/"+name)
	if _, err := s.barrier(ctx, ReadParams{}); err != nil {
		return fsm.Workspace{}, err
	}
	w, ok := fsm.Workspaces.Get(s.host.State, c.Namespace+"/"+name)
	if !ok {
		return w, newProblem(client.CodeNotFound, "workspace %.70q does not exist: see holdfast workspace list", name)
	}
	return w, s.authorizeOwned(c, action, workspaceResource(w))
}

func timeOrNil(unixNano int64) *time.Time {
	if unixNano == 0 {
		return nil
	}
	return new(time.Unix(0, unixNano).UTC())
}

func (s *server) showWorkspace(c *call, w fsm.Workspace) client.Workspace {
	state, _ := fsm.WorkspaceStates.Get(s.host.State, w.Key())
	out := client.Workspace{
		Name: w.Name, Namespace: w.Namespace, Owner: w.Owner, Task: w.Task.String(), State: "stopped",
		IdleTimeout: client.Duration(w.IdleTimeout), CreatedAt: time.Unix(0, w.CreatedAt).UTC(), SavedAt: timeOrNil(w.SavedAt),
		SaveError: state.SaveError, RolledBack: state.Rollback.Copy != "", Deadline: timeOrNil(state.Deadline),
	}
	if spec := s.workspaceSpec(w); spec != nil {
		shown := specOf(spec)
		out.Image, out.Resources, out.DiskBytes, out.InMemory = shown.Image, shown.Resources, workdir.Bytes(spec), spec.DiskBytes == 0
	}
	if len(state.Labels) > 0 {
		out.Labels = &client.WorkspaceLabels{}
		for _, l := range state.Labels {
			(*out.Labels)[l.Key] = l.Value
		}
	}
	if state.DeleteAtDeadline {
		out.OnDeadline = "delete"
	} else if state.Deadline != 0 {
		out.OnDeadline = "stop"
	}
	// Whoever knows the digest can download the blob.
	if b, r := fsm.FindBlob(s.host.State, w.Namespace, w.Blob); r.Code == fsm.OK && s.pipe.Check(c.Caller, readWorkspaceAction, workspaceResource(w)) == nil {
		out.Save = &client.Blob{Digest: b.Digest, Size: b.Size, Namespace: w.Namespace}
	}
	task, ok := s.host.State.Task(w.Task)
	if ok && !task.State.Terminal() {
		out.State, out.Attempt, out.Node, out.Notice = nameOf(stateNames, task.State), int(task.Attempt), string(task.Node), s.workspaceNotice(w, task.Attempt, true)
	} else {
		out.Notice = joinNotices(s.whyEnded(w.Task), workspace.RollbackNotice(state))
	}
	if out.State == "queued" {
		out.Waiting = s.whyWorkspaceWaits(state, task)
	}
	if state.Dirty && out.State != "running" {
		out.UnsavedSince = cmp.Or(out.SavedAt, &out.CreatedAt)
	}
	return out
}

// showWorkspaces also asks the nodes about unsaved changes.
func (s *server) showWorkspaces(ctx context.Context, c *call, rows ...fsm.Workspace) []client.Workspace {
	list, nodes := make([]client.Workspace, len(rows)), map[fsm.NodeID]bool{}
	for i, w := range rows {
		if list[i] = s.showWorkspace(c, w); list[i].State == "running" {
			nodes[fsm.NodeID(list[i].Node)] = true
		}
	}
	ages := workspace.Feature.Of(s.host).Unsaved(ctx, nodes)
	for i, w := range rows {
		out := &list[i]
		state, durable := fsm.WorkspaceStates.Get(s.host.State, w.Key())
		switch age, known := ages[w.Task]; {
		case out.State != "running":
		case !durable || !known && state.Dirty:
			out.UnsavedSince = cmp.Or(out.SavedAt, &out.CreatedAt)
		case age > 0:
			out.UnsavedSince = new(s.cfg.Now().Add(-age).UTC())
		}
	}
	return list
}

// whyWorkspaceWaits is empty for a workspace that is about to start.
func (s *server) whyWorkspaceWaits(state fsm.WorkspaceState, task *fsm.TaskView) string {
	if home, _ := s.host.State.Node(state.Copy.Node); state.AwaySince != 0 && task.RetryAt != 0 {
		return fmt.Sprintf("node %s may have unsaved changes; unless it returns soon, the workspace resumes elsewhere", cmp.Or(home.Name, string(home.ID)))
	}
	if why := workdir.Waits(s.host, task); why != "" {
		return why
	}
	if why := s.whyQueued(task.Shape); !strings.Contains(why, "tasks ahead of it") {
		return why
	}
	return ""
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

func resumeNotice(w fsm.Workspace, attempt uint32) string {
	if attempt <= 1 || w.Name == "" {
		return ""
	}
	from := w.SavedAt
	if w.SavedAttempt == attempt {
		from = w.ResumedFrom
	}
	if from == 0 {
		return "interrupted before its first save, and restarted with its initial files; changes and processes were lost"
	}
	return fmt.Sprintf("interrupted, and resumed from the save of %s; later changes and processes were lost", time.Unix(0, from).UTC().Format(time.RFC3339))
}

func joinNotices(notices ...string) string {
	return strings.Join(slices.DeleteFunc(notices, func(n string) bool { return n == "" }), "; ")
}

// workspaceNotice is what a user of a running workspace must know. fresh means that
// the attempt has not run a command yet.
func (s *server) workspaceNotice(w fsm.Workspace, attempt uint32, fresh bool) string {
	state, durable := fsm.WorkspaceStates.Get(s.host.State, w.Key())
	switch {
	case !durable && fresh:
		return resumeNotice(w, attempt)
	case state.SaveError != "":
		return joinNotices(workspace.RollbackNotice(state), "changes are not being saved: "+state.SaveError)
	}
	return workspace.RollbackNotice(state)
}

// sessionNotice is the notice for a command. The first one after a restart also learns of that.
func (s *server) sessionNotice(session *sessions.Session, spec *fsm.Spec) string {
	w, ok := fsm.Workspaces.Get(s.host.State, namespaceOf(session.Task)+"/"+spec.Workspace)
	if !ok {
		return ""
	}
	notice := s.workspaceNotice(w, session.Task.Attempt, session.Fresh)
	if state, _ := fsm.WorkspaceStates.Get(s.host.State, w.Key()); session.Fresh && state.Resumed && state.Rollback.Copy == "" {
		return joinNotices("the workspace was restarted with all its files; earlier processes have ended", notice)
	}
	return notice
}

func (s *server) listWorkspaces(ctx context.Context, c *call, in *readInput) (*reply[client.WorkspaceList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.WorkspaceList{Workspaces: s.showWorkspaces(ctx, c, fsm.Workspaces.List(s.host.State, c.Namespace+"/")...)}
	return &reply[client.WorkspaceList]{fresh, list}, nil
}

func (s *server) getWorkspace(ctx context.Context, c *call, in *WorkspacePath) (*reply[client.Workspace], error) {
	w, err := s.findWorkspace(ctx, c, c.op.id, in.Name)
	if err != nil {
		return nil, err
	}
	return &reply[client.Workspace]{Freshness{Index: s.host.State.Index()}, s.showWorkspaces(ctx, c, w)[0]}, nil
}

// currentWorkspace shows a workspace that the caller has just acted on.
func (s *server) currentWorkspace(c *call, name string) (*reply[client.Workspace], error) {
	w, ok := fsm.Workspaces.Get(s.host.State, c.Namespace+"/"+name)
	if !ok {
		return nil, newProblem(client.CodeNotFound, "workspace %q has been deleted", name)
	}
	return &reply[client.Workspace]{Freshness{Index: s.host.State.Index()}, s.showWorkspace(c, w)}, nil
}

// openWorkspace authorizes the request and connects to the workspace, which it starts
// if necessary. The response gets the workspace's notice.
func (s *server) openWorkspace(ctx context.Context, c *call, name string, wait time.Duration) (*sessions.Session, error) {
	w, err := s.findWorkspace(ctx, c, c.op.id, name)
	if err != nil {
		return nil, err
	}
	return s.useWorkspace(ctx, c, w, wait)
}

func (s *server) useWorkspace(ctx context.Context, c *call, w fsm.Workspace, wait time.Duration) (*sessions.Session, error) {
	for starts := 0; ; starts++ {
		session, err := s.connectWorkspace(ctx, c, w, wait)
		if err != errTaskEnded {
			return session, err
		}
		if task, ok := s.host.State.Task(w.Task); starts == 3 || starts > 0 && ok && task.State != fsm.Succeeded || !s.durableWorkspaces() {
			return nil, s.workspaceStopped(w)
		}
		if w, err = s.startOnUse(ctx, c, w); err != nil {
			return nil, err
		}
	}
}

// connectWorkspace returns errTaskEnded for a stopped workspace.
func (s *server) connectWorkspace(ctx context.Context, c *call, w fsm.Workspace, wait time.Duration) (*sessions.Session, error) {
	if task, ok := s.host.State.Task(w.Task); ok && task.State == fsm.Queued && !s.anyNodeSuits(task.Shape) {
		return nil, newProblem(client.CodeConflict, "workspace %s cannot be placed: %s. It starts when such a node joins; otherwise stop it and start it with other limits, or delete it", w.Name, s.whyQueued(task.Shape))
	}
	session, err := s.openAttempt(ctx, w.Task, wait)
	if err != nil {
		if now := s.showWorkspace(c, w); now.Waiting != "" && ctx.Err() == nil {
			err = newProblem(client.CodeConflict, "workspace %s is not ready after %s: %s", w.Name, wait, now.Waiting)
		}
		return nil, err
	}
	// The node has recorded its copy, and perhaps a rollback, but this server may lag.
	if state, durable := fsm.WorkspaceStates.Get(s.host.State, w.Key()); durable && (state.CopyTask != w.Task || state.CopyAttempt != session.Task.Attempt) {
		if _, err := s.barrier(ctx, ReadParams{}); err != nil {
			session.Close()
			return nil, err
		}
	}
	if notice := s.workspaceNotice(w, session.Task.Attempt, session.Fresh); notice != "" {
		c.w.Header().Set(client.NoticeHeader, strings.Map(func(r rune) rune { return max(r, ' ') }, notice))
	}
	return session, nil
}

func (s *server) workspaceStopped(w fsm.Workspace) error {
	format := "workspace %s has stopped (%s): start it with holdfast workspace start %[1]s"
	if task, ok := s.host.State.Task(w.Task); ok && task.EndReason == fsm.EndStartFailed {
		format = "workspace %s could not start (%s): correct its options and pass them to holdfast workspace create %[1]s --from %[1]s"
	} else if !s.durableWorkspaces() {
		format = "workspace %s has stopped (%s): restart it with holdfast workspace create %[1]s --from %[1]s"
	}
	return newProblem(client.CodeConflict, format, w.Name, s.whyEnded(w.Task))
}

func (s *server) waitWorkspace(ctx context.Context, c *call, in *WorkspacePath) (*reply[client.Workspace], error) {
	w, err := s.findWorkspace(ctx, c, c.op.id, in.Name)
	if err != nil {
		return nil, err
	}
	session, err := s.connectWorkspace(ctx, c, w, workspaceWait)
	if err == errTaskEnded {
		return nil, s.workspaceStopped(w)
	} else if err != nil {
		return nil, err
	}
	session.Close()
	return s.currentWorkspace(c, in.Name)
}

type deleteWorkspaceInput struct {
	Keyed
	WorkspacePath
}

func (s *server) deleteWorkspace(ctx context.Context, c *call, in *deleteWorkspaceInput) (*Freshness, error) {
	// A missing workspace is left to the state machine, which recognizes a retry.
	if _, err := s.findWorkspace(ctx, c, c.op.id, in.Name); err != nil && (asProblem(err).code() != client.CodeNotFound || fsm.ValidateWorkspaceName(in.Name) != nil) {
		return nil, err
	}
	cmd := fsm.DeleteWorkspace{Namespace: c.Namespace, Name: in.Name}
	if s.pipe.Check(c.Caller, c.op.id, pipeline.Resource{Kind: "workspace"}) != nil {
		cmd.Owner = c.Principal
	}
	index, _, err := s.proposeChange(ctx, c, fsm.CmdDeleteWorkspace, in.Key, cmd)
	return &Freshness{Index: index}, err
}
