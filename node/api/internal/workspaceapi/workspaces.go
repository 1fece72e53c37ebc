package workspaceapi

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/identity"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/workspace"
	"holdfast/node/policy"
)

const (
	maxIdleTimeout = 30 * 24 * time.Hour
	workspacePIDs  = 1024 // by default; concurrent commands share them
	workspaceWait  = 10 * time.Minute
)

var (
	// ForOwner keeps operators out of others' sandboxes, which hold their secrets.
	ForOwner = policy.Rule{Least: fsm.RoleAdmin, Own: fsm.RoleSubmitter}
	// ForOwnerOrOperator is the rule for cancelling a task.
	ForOwnerOrOperator = policy.Rule{Least: fsm.RoleOperator, Own: fsm.RoleSubmitter}
)

func WorkspaceRoute(op core.Operation) core.Operation {
	op.Tag, op.Namespaced = cmp.Or(op.Tag, "workspaces"), true
	op.Problems = append(op.Problems, client.CodeNotFound, client.CodeConflict, client.CodeUnavailable)
	return op
}

func (s *Routes) registerWorkspaces() {
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "create-workspace", Access: core.ForSubmitter, Method: http.MethodPost, Path: "/v1/workspaces", Status: http.StatusCreated,
		Summary: "Create a workspace", Mutation: true, Body: client.WorkspaceRequest{}, MaxBody: s.Limits.MaxSpecBody,
		Problems:    []string{client.CodeGrantDenied, client.CodeQueueFull},
		Description: "Takes the workspace's name, and optionally spec, idle_timeout and from.",
	}), s.createWorkspace)
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "list-workspaces", Access: core.ForViewer, Method: http.MethodGet, Path: "/v1/workspaces", Summary: "List workspaces",
		Description: "Includes stopped workspaces.",
	}), s.listWorkspaces)
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "get-workspace", Access: core.ForViewer, Method: http.MethodGet, Path: "/v1/workspaces/{name}", Summary: "Show a workspace",
		Description: "Returns the workspace with its state and last save.",
	}), s.getWorkspace)
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "wait-workspace", Access: core.ForViewer, Method: http.MethodGet, Path: "/v1/workspaces/{name}/wait",
		Summary: "Wait until a workspace takes commands", Long: true,
		Description: "Waits for up to 10 minutes.",
	}), s.waitWorkspace)
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "save-workspace", Access: ForOwnerOrOperator, Method: http.MethodPost, Path: "/v1/workspaces/{name}/save",
		Summary: "Store a workspace's files as a blob", Mutation: true, Long: true, Rate: pipeline.RateFiles,
		Description: "Commands keep running meanwhile.",
	}), s.saveWorkspace)
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "delete-workspace", Access: ForOwnerOrOperator, Method: http.MethodDelete, Path: "/v1/workspaces/{name}",
		Summary: "Stop a workspace and discard its files", Mutation: true, Status: http.StatusNoContent,
		Description: "Submitters delete their own workspaces, and operators any.",
	}), s.deleteWorkspace)
}

// WorkspacePath is the path of one workspace.
type WorkspacePath struct {
	Name string `path:"name" maxLength:"63"`
}

// authorizeOwned checks an action on one object. What only admins may do to
// others' objects needs a recent second factor, like their other changes.
func (s *Routes) authorizeOwned(c *core.Call, action string, r pipeline.Resource) error {
	check := s.Pipe.Authorize
	if c.Op.Mutation {
		check = s.Pipe.Check
	}
	err := check(c.Caller, action, r)
	if _, ownOnly := s.Pipe.RoleHolds(fsm.RoleOperator, action); err == nil && ownOnly && c.Op.Mutation && c.Session != "" && r.Owner != c.Principal {
		return identity.Feature.Of(s.Host).RequireStepUp(c.Caller)
	}
	return err
}

// FindWorkspace returns a current workspace on which the caller holds an action.
func (s *Routes) FindWorkspace(ctx context.Context, c *core.Call, action, name string) (fsm.Workspace, error) {
	c.Target = cmp.Or(c.Target, c.Namespace+"/"+name)
	if _, err := s.Barrier(ctx, core.ReadParams{}); err != nil {
		return fsm.Workspace{}, err
	}
	w, ok := fsm.Workspaces.Get(s.Host.State, c.Namespace+"/"+name)
	if !ok {
		return w, problem.New(client.CodeNotFound, "workspace %.70q does not exist: see holdfast workspace list", name)
	}
	return w, s.authorizeOwned(c, action, workspace.Resource(w))
}

func (s *Routes) listWorkspaces(ctx context.Context, c *core.Call, in *core.ReadInput) (*core.Reply[client.WorkspaceList], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.WorkspaceList{Workspaces: s.showWorkspaces(ctx, c, s.Host.State.Workspaces(c.Namespace+"/")...)}
	return &core.Reply[client.WorkspaceList]{Freshness: fresh, Body: list}, nil
}

func (s *Routes) getWorkspace(ctx context.Context, c *core.Call, in *WorkspacePath) (*core.Reply[client.Workspace], error) {
	w, err := s.FindWorkspace(ctx, c, c.Op.ID, in.Name)
	if err != nil {
		return nil, err
	}
	return &core.Reply[client.Workspace]{Freshness: core.Freshness{Index: s.Host.State.Index()}, Body: s.showWorkspaces(ctx, c, s.recordOf(w))[0]}, nil
}

// currentWorkspace shows a workspace that the caller has just acted on.
func (s *Routes) currentWorkspace(c *core.Call, name string) (*core.Reply[client.Workspace], error) {
	w, ok := fsm.Workspaces.Get(s.Host.State, c.Namespace+"/"+name)
	if !ok {
		return nil, problem.New(client.CodeNotFound, "workspace %q has been deleted", name)
	}
	return &core.Reply[client.Workspace]{Freshness: core.Freshness{Index: s.Host.State.Index()}, Body: s.ShowWorkspace(c, w)}, nil
}

// openWorkspace authorizes the request and connects to the workspace, which it starts
// if the request is a use. The response gets the workspace's notice.
func (s *Routes) openWorkspace(ctx context.Context, c *core.Call, name string, req sessions.Request) (*sessions.Session, error) {
	w, err := s.FindWorkspace(ctx, c, c.Op.ID, name)
	if err != nil {
		return nil, err
	}
	return s.useWorkspace(ctx, c, w, req)
}

func (s *Routes) useWorkspace(ctx context.Context, c *core.Call, w fsm.Workspace, req sessions.Request) (*sessions.Session, error) {
	for starts := 0; ; starts++ {
		session, err := s.connectWorkspace(ctx, c, w, attemptWait)
		if err != ErrTaskEnded {
			return session, err
		}
		if !sessions.MayStart(ctx, req, time.Unix(0, s.recordOf(w).State.Deadline), s.Host.Now()) {
			return nil, s.workspaceStopped(w)
		}
		if task, ok := s.Host.State.Task(w.Task); starts == 3 || starts > 0 && ok && task.State != fsm.Succeeded || !workspace.Durable(s.Host.State) {
			return nil, s.workspaceStopped(w)
		}
		if w, err = s.startOnUse(ctx, c, w); err != nil {
			return nil, err
		}
	}
}

// connectWorkspace returns ErrTaskEnded for a stopped workspace.
func (s *Routes) connectWorkspace(ctx context.Context, c *core.Call, w fsm.Workspace, wait time.Duration) (*sessions.Session, error) {
	if task, ok := s.Host.State.Task(w.Task); ok && task.State == fsm.Queued && !workspace.AnyNodeSuits(s.Host.State, task.Shape) {
		return nil, problem.New(client.CodeConflict, "workspace %s cannot be placed: %s. It starts when such a node joins; otherwise stop it and start it with other limits, or delete it", w.Name, s.specs.WhyQueued(task.Shape))
	}
	session, err := s.OpenAttempt(ctx, w.Task, wait)
	if err != nil {
		if now := s.ShowWorkspace(c, w); now.Waiting != "" && ctx.Err() == nil {
			err = problem.New(client.CodeConflict, "workspace %s is not ready after %s: %s", w.Name, wait, now.Waiting)
		}
		return nil, err
	}
	// The node has recorded its copy, and perhaps a rollback, but this server may lag.
	if s.recordOf(w).Phase() == fsm.PhaseStarting {
		if _, err := s.Barrier(ctx, core.ReadParams{}); err != nil {
			session.Close()
			return nil, err
		}
	}
	setNotice(c, workspace.Notice(s.recordOf(w), session.Fresh))
	return session, nil
}

func setNotice(c *core.Call, notice string) {
	c.W.Header().Del(client.NoticeHeader)
	if notice != "" {
		c.W.Header().Set(client.NoticeHeader, strings.Map(func(r rune) rune { return max(r, ' ') }, notice))
	}
}

func (s *Routes) workspaceStopped(w fsm.Workspace) error {
	format := "workspace %s has stopped (%s): start it with holdfast workspace start %[1]s"
	if task, ok := s.Host.State.Task(w.Task); ok && task.EndReason == fsm.EndStartFailed {
		format = "workspace %s could not start (%s): correct its options and pass them to holdfast workspace create %[1]s --from %[1]s"
	} else if !workspace.Durable(s.Host.State) {
		format = "workspace %s has stopped (%s): restart it with holdfast workspace create %[1]s --from %[1]s"
	}
	return problem.New(client.CodeConflict, format, w.Name, s.whyEnded(w.Task))
}

func (s *Routes) waitWorkspace(ctx context.Context, c *core.Call, in *WorkspacePath) (*core.Reply[client.Workspace], error) {
	w, err := s.FindWorkspace(ctx, c, c.Op.ID, in.Name)
	if err != nil {
		return nil, err
	}
	session, err := s.connectWorkspace(ctx, c, w, workspaceWait)
	if err == ErrTaskEnded {
		return nil, s.workspaceStopped(w)
	} else if err != nil {
		return nil, err
	}
	session.Close()
	return s.currentWorkspace(c, in.Name)
}

type deleteWorkspaceInput struct {
	core.Keyed
	WorkspacePath
}

func (s *Routes) deleteWorkspace(ctx context.Context, c *core.Call, in *deleteWorkspaceInput) (*core.Freshness, error) {
	// A missing workspace is left to the state machine, which recognizes a retry.
	if _, err := s.FindWorkspace(ctx, c, c.Op.ID, in.Name); err != nil && (problem.From(err).Code() != client.CodeNotFound || fsm.ValidateWorkspaceName(in.Name) != nil) {
		return nil, err
	}
	cmd := fsm.DeleteWorkspace{Namespace: c.Namespace, Name: in.Name}
	if s.Pipe.Check(c.Caller, c.Op.ID, pipeline.Resource{Kind: "workspace"}) != nil {
		cmd.Owner = c.Principal
	}
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdDeleteWorkspace, in.Key, cmd)
	return &core.Freshness{Index: index}, err
}
