package api

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/identity"
	"holdfast/node/internal/pipeline"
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

func (s *server) listWorkspaces(ctx context.Context, c *call, in *readInput) (*reply[client.WorkspaceList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.WorkspaceList{Workspaces: s.showWorkspaces(ctx, c, s.host.State.Workspaces(c.Namespace+"/")...)}
	return &reply[client.WorkspaceList]{fresh, list}, nil
}

func (s *server) getWorkspace(ctx context.Context, c *call, in *WorkspacePath) (*reply[client.Workspace], error) {
	w, err := s.findWorkspace(ctx, c, c.op.id, in.Name)
	if err != nil {
		return nil, err
	}
	return &reply[client.Workspace]{Freshness{Index: s.host.State.Index()}, s.showWorkspaces(ctx, c, s.recordOf(w))[0]}, nil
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
		if task, ok := s.host.State.Task(w.Task); starts == 3 || starts > 0 && ok && task.State != fsm.Succeeded || !workspace.Durable(s.host.State) {
			return nil, s.workspaceStopped(w)
		}
		if w, err = s.startOnUse(ctx, c, w); err != nil {
			return nil, err
		}
	}
}

// connectWorkspace returns errTaskEnded for a stopped workspace.
func (s *server) connectWorkspace(ctx context.Context, c *call, w fsm.Workspace, wait time.Duration) (*sessions.Session, error) {
	if task, ok := s.host.State.Task(w.Task); ok && task.State == fsm.Queued && !workspace.AnyNodeSuits(s.host.State, task.Shape) {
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
	if s.recordOf(w).Phase() == fsm.PhaseStarting {
		if _, err := s.barrier(ctx, ReadParams{}); err != nil {
			session.Close()
			return nil, err
		}
	}
	setNotice(c, workspace.Notice(s.recordOf(w), session.Fresh))
	return session, nil
}

func setNotice(c *call, notice string) {
	c.w.Header().Del(client.NoticeHeader)
	if notice != "" {
		c.w.Header().Set(client.NoticeHeader, strings.Map(func(r rune) rune { return max(r, ' ') }, notice))
	}
}

func (s *server) workspaceStopped(w fsm.Workspace) error {
	format := "workspace %s has stopped (%s): start it with holdfast workspace start %[1]s"
	if task, ok := s.host.State.Task(w.Task); ok && task.EndReason == fsm.EndStartFailed {
		format = "workspace %s could not start (%s): correct its options and pass them to holdfast workspace create %[1]s --from %[1]s"
	} else if !workspace.Durable(s.host.State) {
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
