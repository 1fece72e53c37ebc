package workspaceapi

import (
	"cmp"
	"context"
	"net/http"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/workspace"
)

func (s *Routes) registerStarts() {
	route := func(op core.Operation) core.Operation {
		op.Method, op.Mutation, op.Path = http.MethodPost, true, "/v1/workspaces/{name}/"+op.Path
		return WorkspaceRoute(op)
	}
	starts := []string{client.CodeGrantDenied, client.CodeQueueFull}
	core.Register(s.Server, route(core.Operation{
		ID: "start-workspace", Access: ForOwner, Path: "start", Body: client.WorkspaceStart{}, Problems: starts,
		Summary: "Start a stopped workspace", Description: "Does not wait. Limits can change. For a running workspace it dismisses the notice of a rollback.",
	}), s.startWorkspace)
	core.Register(s.Server, route(core.Operation{
		ID: "stop-workspace", Access: ForOwnerOrOperator, Path: "stop", Long: true,
		Summary: "Save and stop a workspace", Description: "Its next use starts it again. Its processes end, or on the runtime gvisor are saved.",
	}), s.stopWorkspace)
	core.Register(s.Server, route(core.Operation{
		ID: "update-workspace", Access: ForOwner, Path: "update", Body: client.WorkspaceOptions{},
		Summary: "Change a workspace's labels or deadline", Description: "Absent fields stay as they are.",
	}), s.updateWorkspace)
	core.Register(s.Server, route(core.Operation{
		ID: "fork-workspace", Access: ForOwner, Path: "fork", Body: client.WorkspaceFork{}, Problems: starts, Long: true, Status: http.StatusCreated,
		Summary: "Copy a workspace", Description: "The copy has its current files, image, limits, grants and labels. Does not wait for the start.",
	}), s.forkWorkspace)
}

type workspaceBodyInput struct {
	core.Keyed
	WorkspacePath
	RawBody []byte `contentType:"application/json"`
}

// decodeOptional leaves v alone if there is no body.
func (in *workspaceBodyInput) decodeOptional(v any) *problem.Error {
	if len(in.RawBody) == 0 {
		return nil
	}
	return core.Decode(in.RawBody, v)
}

func (s *Routes) createWorkspace(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.Workspace], error) {
	var req client.WorkspaceRequest
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if err := s.applyTemplate(ctx, c.Caller, &req); err != nil {
		return nil, err
	}
	l, p := newLaunch(req.Name, c.Principal, client.WorkspaceStart{IdleTimeout: req.IdleTimeout, WorkspaceOptions: req.WorkspaceOptions})
	if p != nil {
		return nil, p
	}
	c.Target = c.Namespace + "/" + req.Name
	l.InMemory = req.InMemory
	earlier, inherits, err := s.chooseFiles(ctx, c, req, l)
	if err != nil {
		return nil, err
	}
	keepsSpec := inherits && req.Spec == nil && earlier != nil
	if !keepsSpec {
		if p := s.checkRuntime(c, req, l); p != nil {
			return nil, p
		}
	}
	if inherits && req.Spec == nil {
		p = s.inheritSpec(c, l, earlier, client.WorkspaceStart{})
	} else {
		p = s.describeLaunch(c, l, req.Spec)
	}
	if p != nil {
		return nil, p
	}
	s.adoptSpecLabels(l, req.Spec)
	if req.Spec != nil {
		noteReplacedSpec(l, earlier, req.Spec)
	}
	id, err := s.ChangeID(c, in.Key, in.RawBody) // a retry may resolve From differently
	if err != nil {
		return nil, err
	}
	return s.submitLaunch(ctx, c, id, l)
}

// checkRuntime keeps a launch with a new spec from taking files off gVisor unless it asks for that.
func (s *Routes) checkRuntime(c *core.Call, req client.WorkspaceRequest, l *workspace.Launch) *problem.Error {
	given := cmp.Or(req.Spec, &client.TaskSpec{})
	if given.Runtime != "" || req.From == "" && req.FromSave == "" {
		return nil
	}
	if fsm.ValidDigest(req.From) { // it names only files, and templates use it for theirs
		if s.savedOnGVisor(c.Namespace, req.From) {
			l.Notice = workspace.JoinNotices(l.Notice, "it is on the native runtime, with one user, although its files were saved on gVisor: to stay there, give the runtime and the image")
		}
		return nil
	}
	source, _ := s.Host.State.Workspace(c.Namespace + "/" + req.From)
	if l.LeavesRuntime(given) || onGVisor(source.Spec()) {
		return problem.InvalidAt("body.spec.runtime", "is required: the source is on gVisor, and a new spec replaces all of the old one. Give the runtime and the image too, or change only limits with fork or start")
	}
	return nil
}

func onGVisor(spec *fsm.Spec) bool { return spec != nil && spec.Runtime == fsm.RuntimeGVisor }

// savedOnGVisor reports whether a digest is the last save of a workspace on gVisor, or a named save of one.
func (s *Routes) savedOnGVisor(namespace, digest string) bool {
	for _, w := range s.Host.State.Workspaces(namespace + "/") {
		if w.Blob == digest && onGVisor(w.Spec()) {
			return true
		}
	}
	for _, save := range fsm.WorkspaceSaves.List(s.Host.State, namespace+"/") {
		if save.Blob == digest && onGVisor(decodeWorkspaceSpec(save.Spec)) {
			return true
		}
	}
	return false
}

// noteReplacedSpec says what a launch loses by having a spec of its own. earlier may be nil.
func noteReplacedSpec(l *workspace.Launch, earlier *fsm.Spec, given *client.TaskSpec) {
	switch {
	case l.Create.Replaces != 0:
		l.Notice = workspace.JoinNotices("restarted with only the image, limits and grants given now; the previous ones are not kept", l.Notice)
	case earlier != nil && earlier.Image != nil && given.Image == "":
		l.Notice = workspace.JoinNotices("it lacks the save's image, limits and grants, because a new spec replaces all of the old one", l.Notice)
	}
	if l.Memory != "" && len(given.Inputs) > 0 {
		l.Memory = ""
		l.Notice = workspace.JoinNotices(l.Notice, "it starts without the saved processes, because inputs change its files")
	}
}

// adoptSpecLabels gives a workspace the labels of its spec, unless the request has
// others or the workspace cannot hold them.
func (s *Routes) adoptSpecLabels(l *workspace.Launch, spec *client.TaskSpec) {
	restarts := l.Create.Replaces != 0 // it has labels of its own
	if spec == nil || len(spec.Labels) == 0 || l.Options.SetLabels || restarts || !workspace.Durable(s.Host.State) {
		return
	}
	var f problem.Faults
	labels := client.WorkspaceLabels(spec.Labels)
	options := workspaceOptions(client.WorkspaceOptions{Labels: &labels}, &f)
	if f.Problem() == nil {
		l.Options.SetLabels = true
		l.Options.Labels = options.Labels
	}
}

// chooseFiles gives a launch the files that a request names, if the caller may read
// them. It returns the spec that comes with them.
func (s *Routes) chooseFiles(ctx context.Context, c *core.Call, req client.WorkspaceRequest, l *workspace.Launch) (spec *fsm.Spec, inherits bool, err error) {
	switch {
	case req.FromSave != "" && req.From != "":
		return nil, false, problem.InvalidAt("body.from_save", "cannot be combined with from")
	case req.FromSave != "":
		save, err := s.findWorkspaceSave(ctx, c, readWorkspaceAction, req.FromSave)
		if err != nil {
			return nil, false, err
		}
		spec = l.FromSave(save)
		s.limitMemory(c, l, saveResource(save), false)
		return spec, true, nil
	case req.From == "" || fsm.ValidDigest(req.From):
		l.Create.From = req.From
		return nil, false, nil
	}
	source, err := s.FindWorkspace(ctx, c, readWorkspaceAction, req.From)
	if err != nil {
		return nil, false, err
	}
	if req.From != req.Name {
		if source.Blob == "" {
			return nil, false, problem.New(client.CodeConflict, "workspace %q has no save yet: run holdfast workspace save %[1]s", source.Name)
		}
		l.Create.From = source.Blob
		l.Notice = workspace.UnsavedSourceNotice(s.recordOf(source))
		return nil, false, nil
	}
	spec, err = l.Restart(s.recordOf(source))
	if err != nil {
		return nil, false, launchProblem(err)
	}
	if source.Owner != c.Principal {
		spec = nil
	}
	s.limitMemory(c, l, workspace.Resource(source), false)
	return spec, true, s.Pipe.Check(c.Caller, "delete-workspace", workspace.Resource(source))
}

// limitMemory keeps a source's processes from a launch that does not want them, or may not have them.
func (s *Routes) limitMemory(c *core.Call, l *workspace.Launch, source pipeline.Resource, filesOnly bool) {
	if filesOnly {
		l.Memory = ""
	}
	if l.Memory != "" && !s.mayUseMemory(c, source) {
		l.Memory = ""
		l.Notice = workspace.JoinNotices(l.Notice, "it starts without the saved processes, which only those may get who may run commands in their workspace")
	}
}

// restartWorkspace gives a stopped workspace a new task.
func (s *Routes) restartWorkspace(ctx context.Context, c *core.Call, id fsm.RequestID, w fsm.WorkspaceRecord, change client.WorkspaceStart) (*core.Reply[client.Workspace], error) {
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
	if p := s.inheritSpec(c, l, spec, change); p != nil {
		return nil, p
	}
	return s.submitLaunch(ctx, c, id, l)
}

// startOnUse returns the workspace with its new task, which another request may have started.
func (s *Routes) startOnUse(ctx context.Context, c *core.Call, w fsm.Workspace) (fsm.Workspace, error) {
	now, ok := s.Host.State.Workspace(w.Key()) // with its final save
	if ok && now.Task == w.Task {
		id, err := s.RequestID(c, "", 0)
		if err != nil {
			return w, err
		}
		_, err = s.restartWorkspace(ctx, c, id, now, client.WorkspaceStart{})
		if _, stale := s.Barrier(ctx, core.ReadParams{}); stale != nil {
			return w, cmp.Or(err, stale)
		}
		now, ok = s.Host.State.Workspace(w.Key())
		if err == nil {
			s.Pipe.Audit.Note(c.Principal, c.Source, "start-workspace", w.Key(), "ok")
		} else if ok && now.Task == w.Task {
			return w, err
		}
	}
	if !ok || now.CreatedAt != w.CreatedAt || now.Owner != w.Owner {
		return w, problem.New(client.CodeNotFound, "workspace %q has been deleted", w.Name)
	}
	return now.Workspace, nil
}

func (s *Routes) startWorkspace(ctx context.Context, c *core.Call, in *workspaceBodyInput) (*core.Reply[client.Workspace], error) {
	var req client.WorkspaceStart
	if p := in.decodeOptional(&req); p != nil {
		return nil, p
	}
	w, err := s.FindWorkspace(ctx, c, c.Op.ID, in.Name)
	if err != nil {
		return nil, err
	}
	if record := s.recordOf(w); record.Ended() {
		id, err := s.ChangeID(c, in.Key, in.RawBody)
		if err != nil {
			return nil, err
		}
		out, failed := s.restartWorkspace(ctx, c, id, record, req)
		if failed == nil || problem.From(failed).Code() != client.CodeConflict {
			return out, failed
		}
		if w, err = s.FindWorkspace(ctx, c, c.Op.ID, in.Name); err != nil {
			return nil, err
		}
		if w.Task == record.Task || s.recordOf(w).Ended() { // otherwise another request has started it
			return nil, failed
		}
	}
	// A retry finds the limits already changed.
	now := s.ShowWorkspace(c, w)
	if mergeResources(now.Resources, req.Resources) != now.Resources || req.DiskBytes != 0 && req.DiskBytes != now.DiskBytes || req.IdleTimeout != 0 && req.IdleTimeout != now.IdleTimeout {
		return nil, problem.New(client.CodeConflict, "workspace %s is %s: to change its limits, first run holdfast workspace stop %[1]s", w.Name, now.State)
	}
	out := &core.Reply[client.Workspace]{Freshness: core.Freshness{Index: s.Host.State.Index()}, Body: now}
	if now.RolledBack || req.WorkspaceOptions != (client.WorkspaceOptions{}) {
		if out, err = s.changeWorkspace(ctx, c, in.Key, w, req.WorkspaceOptions, true); err != nil {
			return nil, err
		}
	}
	out.Body.Unchanged = true
	return out, nil
}

func (s *Routes) changeWorkspace(ctx context.Context, c *core.Call, key string, w fsm.Workspace, o client.WorkspaceOptions, dismiss bool) (*core.Reply[client.Workspace], error) {
	f := &problem.Faults{Prefix: "body."}
	cmd := fsm.UpdateWorkspace{Key: w.Key(), CreatedAt: w.CreatedAt, Options: workspaceOptions(o, f), Dismiss: dismiss}
	if p := f.Problem(); p != nil {
		return nil, p
	}
	if _, _, err := s.ProposeChange(ctx, c, fsm.CmdUpdateWorkspace, key, cmd); err != nil {
		return nil, err
	}
	return s.currentWorkspace(c, w.Name)
}

func (s *Routes) updateWorkspace(ctx context.Context, c *core.Call, in *workspaceBodyInput) (*core.Reply[client.Workspace], error) {
	var req client.WorkspaceOptions
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	w, err := s.FindWorkspace(ctx, c, c.Op.ID, in.Name)
	if err != nil {
		return nil, err
	}
	return s.changeWorkspace(ctx, c, in.Key, w, req, false)
}

type stopWorkspaceInput struct {
	WorkspacePath
	FilesOnly bool `query:"files_only" doc:"On the runtime gvisor, end the processes instead of saving them"`
}

func (s *Routes) stopWorkspace(ctx context.Context, c *core.Call, in *stopWorkspaceInput) (*core.Reply[client.Workspace], error) {
	w, err := s.FindWorkspace(ctx, c, c.Op.ID, in.Name)
	if err != nil {
		return nil, err
	}
	already := s.recordOf(w).Ended()
	stop := workspace.Feature.Of(s.Host).Stop
	if in.FilesOnly {
		stop = workspace.Feature.Of(s.Host).StopFilesOnly
	}
	if err := stop(ctx, w, "stopped by "+c.Principal); err != nil {
		return nil, err
	}
	out, err := s.currentWorkspace(c, in.Name)
	if err == nil {
		out.Body.Unchanged = already
	}
	return out, err
}

func (s *Routes) forkWorkspace(ctx context.Context, c *core.Call, in *workspaceBodyInput) (*core.Reply[client.Workspace], error) {
	var req client.WorkspaceFork
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	l, p := newLaunch(req.Name, c.Principal, req.WorkspaceStart)
	if p != nil {
		return nil, p
	}
	c.Target = c.Namespace + "/" + in.Name + " to " + req.Name
	if err := s.Pipe.Check(c.Caller, "create-workspace", workspace.Resource(fsm.Workspace{Namespace: c.Namespace, Name: req.Name, Owner: c.Principal})); err != nil {
		return nil, err
	}
	source, omitted, err := s.savedWithMemory(ctx, c, in.Name, !req.FilesOnly)
	if err != nil {
		return nil, err
	}
	l.Notice = workspace.JoinNotices(omitted.Message, workspace.RolledBackSourceNotice(source))
	spec := l.Fork(source)
	s.limitMemory(c, l, workspace.Resource(source.Workspace), req.FilesOnly)
	if p := s.inheritSpec(c, l, spec, req.WorkspaceStart); p != nil {
		return nil, p
	}
	id, err := s.ChangeID(c, in.Key, in.RawBody)
	if err != nil {
		return nil, err
	}
	return s.submitLaunch(ctx, c, id, l)
}
