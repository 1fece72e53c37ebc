package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/identity"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/workspace"
	"holdfast/node/policy"
)

const (
	defaultIdleTimeout = 30 * time.Minute
	maxIdleTimeout     = 30 * 24 * time.Hour
	workspacePIDs      = 256 // by default; concurrent commands share them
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
			problems: []string{client.CodeGrantDenied, client.CodeQueueFull},
		}), s.createWorkspace)
		register(s, workspaceRoute(operation{
			id: "list-workspaces", access: forViewer, method: http.MethodGet, path: "/v1/workspaces", summary: "List workspaces",
		}), s.listWorkspaces)
		register(s, workspaceRoute(operation{
			id: "get-workspace", access: forViewer, method: http.MethodGet, path: "/v1/workspaces/{name}", summary: "Show a workspace",
		}), s.getWorkspace)
		register(s, workspaceRoute(operation{
			id: "wait-workspace", access: forViewer, method: http.MethodGet, path: "/v1/workspaces/{name}/wait",
			summary: "Wait until a workspace takes commands", long: true,
		}), s.waitWorkspace)
		register(s, workspaceRoute(operation{
			id: "save-workspace", access: forOwnerOrOperator, method: http.MethodPost, path: "/v1/workspaces/{name}/save",
			summary: "Store a workspace's files as a blob", mutation: true, long: true, rate: pipeline.RateFiles,
		}), s.saveWorkspace)
		register(s, workspaceRoute(operation{
			id: "delete-workspace", access: forOwnerOrOperator, method: http.MethodDelete, path: "/v1/workspaces/{name}",
			summary: "Stop a workspace and discard its files", mutation: true, status: http.StatusNoContent,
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

func (s *server) showWorkspace(c *call, w fsm.Workspace) client.Workspace {
	out := client.Workspace{
		Name: w.Name, Namespace: w.Namespace, Owner: w.Owner, Task: w.Task.String(), State: "stopped",
		IdleTimeout: client.Duration(w.IdleTimeout), CreatedAt: time.Unix(0, w.CreatedAt).UTC(),
	}
	if w.SavedAt != 0 {
		at := time.Unix(0, w.SavedAt).UTC()
		out.SavedAt = &at
	}
	// Whoever knows the digest can download the blob.
	if b, r := fsm.FindBlob(s.host.State, w.Namespace, w.Blob); r.Code == fsm.OK && s.pipe.Check(c.Caller, readWorkspaceAction, workspaceResource(w)) == nil {
		out.Save = &client.Blob{Digest: b.Digest, Size: b.Size, Namespace: w.Namespace}
	}
	if task, ok := s.host.State.Task(w.Task); ok && !task.State.Terminal() {
		out.State, out.Attempt, out.Node, out.Notice = nameOf(stateNames, task.State), int(task.Attempt), string(task.Node), resumeNotice(w, task.Attempt)
	} else {
		out.Notice = s.whyEnded(w.Task)
	}
	return out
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

// workspaceTask validates a request and builds the command that creates it.
func (s *server) workspaceTask(c *call, req client.WorkspaceRequest) (fsm.CreateWorkspace, *problem) {
	t, f := cmp.Or(req.Spec, &client.TaskSpec{}), &faults{prefix: "body."}
	cmd := fsm.CreateWorkspace{
		Name: req.Name, Owner: c.Principal, From: req.From,
		IdleTimeout: lasting(f, "idle_timeout", req.IdleTimeout, defaultIdleTimeout, maxIdleTimeout),
	}
	if err := fsm.ValidateWorkspaceName(req.Name); err != nil {
		f.add("name", "%s", err)
	}
	if len(t.Command)+len(t.Outputs)+len(t.Stdin)+len(t.StdinBase64)+len(t.StdinBlob) > 0 {
		f.add("spec", "a workspace has no command, stdin or outputs: run commands and copy files after creating it")
	}
	if p := f.problem(); p != nil {
		return cmd, p
	}
	t.Command = []string{"(workspace)"} // shown in lists, never run
	t.Name, t.Resources.PIDs = cmp.Or(t.Name, req.Name), cmp.Or(t.Resources.PIDs, workspacePIDs)
	sub, p := s.submission(c.Caller, t, "body.spec.")
	if p != nil {
		return cmd, p
	}
	var spec fsm.Spec
	if err := fsm.Unmarshal(sub.Spec, &spec); err != nil {
		return cmd, asProblem(err)
	}
	spec.Workspace, spec.IdleTimeout = cmd.Name, cmd.IdleTimeout
	cmd.Task, p = encoded(&spec)
	return cmd, p
}

func (s *server) createWorkspace(ctx context.Context, c *call, in *bodyInput) (*reply[client.Workspace], error) {
	var req client.WorkspaceRequest
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	cmd, p := s.workspaceTask(c, req)
	if p != nil {
		return nil, p
	}
	c.target = c.Namespace + "/" + req.Name
	notice := ""
	if req.From != "" && !fsm.ValidDigest(req.From) {
		source, err := s.findWorkspace(ctx, c, readWorkspaceAction, req.From)
		if cmd.From = source.Blob; err == nil && req.From == req.Name {
			notice, err = s.restartWorkspace(c, req, source, &cmd)
		} else if err == nil && source.Blob == "" {
			err = newProblem(client.CodeConflict, "workspace %q has no save yet: run holdfast workspace save %[1]s", source.Name)
		}
		if err != nil {
			return nil, err
		}
	}
	id, err := s.changeID(c, in.Key, in.RawBody) // a retry may resolve From differently
	if err != nil {
		return nil, err
	}
	result, index, err := s.proposeAs(ctx, c, id, fsm.CmdCreateWorkspace, cmd)
	return &reply[client.Workspace]{Freshness{Index: index}, client.Workspace{
		Name: cmd.Name, Namespace: c.Namespace, Owner: cmd.Owner, State: "queued", Task: result.First.String(),
		IdleTimeout: client.Duration(cmd.IdleTimeout), CreatedAt: s.cfg.Now().UTC(), Notice: notice,
	}}, err
}

// restartWorkspace makes cmd replace a stopped workspace. Without a new spec, its
// owner gets the old one, if the policy still allows it.
func (s *server) restartWorkspace(c *call, req client.WorkspaceRequest, old fsm.Workspace, cmd *fsm.CreateWorkspace) (notice string, err error) {
	cmd.Replaces = old.Task
	if err := s.pipe.Check(c.Caller, "delete-workspace", workspaceResource(old)); err != nil {
		return "", err
	}
	if req.Spec != nil {
		return "restarted with only the image, limits and grants given now; the previous ones are not kept", nil
	}
	var spec fsm.Spec
	task, ok := s.host.State.Task(old.Task)
	if !ok || old.Owner != c.Principal || fsm.Unmarshal(task.SpecBytes, &spec) != nil {
		return "restarted with default limits and no grants: the previous spec is no longer retained, or is not yours", nil
	}
	if old.SavedAttempt != 0 {
		spec.Inputs = nil // the save has them
	}
	cmd.IdleTimeout = cmp.Or(time.Duration(req.IdleTimeout), old.IdleTimeout)
	spec.IdleTimeout = cmd.IdleTimeout
	p := s.granted(c.Principal, c.PolicyRole(), &spec, "body.spec.")
	if p == nil {
		cmd.Task, p = encoded(&spec)
	}
	if p != nil {
		return "", p
	}
	return "", nil
}

func (s *server) listWorkspaces(ctx context.Context, c *call, in *readInput) (*reply[client.WorkspaceList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.WorkspaceList{Workspaces: []client.Workspace{}}
	for _, w := range fsm.Workspaces.List(s.host.State, c.Namespace+"/") {
		list.Workspaces = append(list.Workspaces, s.showWorkspace(c, w))
	}
	return &reply[client.WorkspaceList]{fresh, list}, nil
}

func (s *server) getWorkspace(ctx context.Context, c *call, in *WorkspacePath) (*reply[client.Workspace], error) {
	w, err := s.findWorkspace(ctx, c, c.op.id, in.Name)
	if err != nil {
		return nil, err
	}
	return &reply[client.Workspace]{Freshness{Index: s.host.State.Index()}, s.showWorkspace(c, w)}, nil
}

// openWorkspace authorizes the request and connects to the workspace.
func (s *server) openWorkspace(ctx context.Context, c *call, name string, wait time.Duration) (*workspace.Session, error) {
	w, err := s.findWorkspace(ctx, c, c.op.id, name)
	if err != nil {
		return nil, err
	}
	session, err := s.openAttempt(ctx, w.Task, wait)
	if err != errTaskEnded {
		return session, err
	}
	format := "workspace %s has stopped (%s): restart it with holdfast workspace create %[1]s --from %[1]s"
	if task, ok := s.host.State.Task(w.Task); ok && task.EndReason == fsm.EndStartFailed {
		format = "workspace %s could not start (%s): correct its options and pass them to holdfast workspace create %[1]s --from %[1]s"
	}
	return nil, newProblem(client.CodeConflict, format, name, s.whyEnded(w.Task))
}

func (s *server) waitWorkspace(ctx context.Context, c *call, in *WorkspacePath) (*reply[client.Workspace], error) {
	session, err := s.openWorkspace(ctx, c, in.Name, workspaceWait)
	if err != nil {
		return nil, err
	}
	session.Close()
	return s.getWorkspace(ctx, c, in)
}

func (s *server) saveWorkspace(ctx context.Context, c *call, in *WorkspacePath) (*reply[client.Workspace], error) {
	session, err := s.openWorkspace(ctx, c, in.Name, attemptWait)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	result, err := session.Run(ctx, workspace.Request{Op: workspace.OpSave}, workspace.Streams{})
	if err != nil {
		return nil, err
	}
	out, err := s.getWorkspace(ctx, c, in)
	if err == nil && (result.Message != "" || !session.Fresh) {
		out.Body.Notice = result.Message
	}
	return out, err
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
