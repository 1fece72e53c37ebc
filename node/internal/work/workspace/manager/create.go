package manager

import (
	"cmp"
	"context"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/workspace"
)

// Create starts a workspace: a new one, or a stopped one with a new spec.
func (m *Manager) Create(ctx context.Context, c *Request, req client.WorkspaceRequest) (*client.Workspace, error) {
	asked := cmp.Or(req.Spec, &client.TaskSpec{}).Volumes
	specFitsFiles := req.Template != "" || sessions.OptionsOf(ctx).MergedSpec
	if err := m.applyTemplate(ctx, c.Caller, &req); err != nil {
		return nil, err
	}
	l, p := newLaunch(req.Name, c.Principal, client.WorkspaceStart{IdleTimeout: req.IdleTimeout, WorkspaceOptions: req.WorkspaceOptions})
	if p != nil {
		return nil, p
	}
	*c.Target = c.Namespace + "/" + req.Name
	l.InMemory = req.InMemory
	earlier, inherits, err := m.chooseFiles(ctx, c, req, l)
	if err != nil {
		return nil, err
	}
	if req.NoVolumes {
		leaveOutVolumes(l, earlier)
	}
	keepsSpec := inherits && req.Spec == nil && earlier != nil
	if !keepsSpec {
		if p := m.checkRuntime(c, req, l); p != nil {
			return nil, p
		}
	}
	if inherits && req.Spec == nil {
		p = m.inheritSpec(c, l, earlier, client.WorkspaceStart{})
	} else {
		p = m.describeLaunch(c, l, req.Spec)
	}
	if p != nil {
		return nil, p
	}
	if sessions.OptionsOf(ctx).OneCommand && m.Host.State.RequireLevel(fsm.OneCommandLevel, "").Code == fsm.OK {
		l.Spec.OneCommand = true
		l.Spec.KeepTmp = true // its results may be there
	}
	m.adoptSpecLabels(l, req.Spec)
	if !keepsSpec && !specFitsFiles {
		m.noteHiddenRoot(c.Namespace, l)
	}
	if req.Spec != nil {
		noteReplacedSpec(l, earlier, req.Spec, sessions.OptionsOf(ctx).MergedSpec)
	}
	id, err := c.ChangeID(c.Key, c.Body) // a retry may resolve From differently
	if err != nil {
		return nil, err
	}
	return m.submitNew(ctx, c, id, l, asked)
}

// checkRuntime keeps a launch with a new spec from taking files off gVisor unless it asks for that.
func (m *Manager) checkRuntime(c *Request, req client.WorkspaceRequest, l *workspace.Launch) *problem.Error {
	given := cmp.Or(req.Spec, &client.TaskSpec{})
	if given.Runtime != "" || req.From == "" && req.FromSave == "" {
		return nil
	}
	if fsm.ValidDigest(req.From) { // it names only files, and templates use it for theirs
		if m.savedBy(c.Namespace, req.From, onGVisor) {
			l.Notice = workcopy.JoinNotices(l.Notice, "it is on the native runtime, with one user, although its files were saved on gVisor: to stay there, give the runtime and the image")
		}
		return nil
	}
	source, _ := m.Host.State.Workspace(c.Namespace + "/" + req.From)
	if l.LeavesRuntime(given) || onGVisor(source.Spec()) {
		return problem.InvalidAt("body.spec.runtime", "is required: the source is on gVisor, and a new spec replaces all of the old one. Give the runtime and the image too, or change only limits with fork or start")
	}
	return nil
}

func onGVisor(spec *fsm.Spec) bool { return spec != nil && spec.Runtime == fsm.RuntimeGVisor }

func hasWritableRoot(spec *fsm.Spec) bool { return spec != nil && spec.Writable }

// savedBy reports whether a digest is the last save of a workspace whose spec matches, or a named save of one.
func (m *Manager) savedBy(namespace, digest string, matches func(*fsm.Spec) bool) bool {
	for _, w := range m.Host.State.Workspaces(namespace + "/") {
		if w.Blob == digest && matches(w.Spec()) {
			return true
		}
	}
	for _, save := range fsm.WorkspaceSaves.List(m.Host.State, namespace+"/") {
		if save.Blob == digest && matches(decodeWorkspaceSpec(save.Spec)) {
			return true
		}
	}
	return false
}

// noteHiddenRoot warns a launch that is not writable if it starts from the save of a writable root.
func (m *Manager) noteHiddenRoot(namespace string, l *workspace.Launch) {
	if l.Spec.Writable || l.Create.From == "" {
		return
	}
	if m.savedBy(namespace, l.Create.From, hasWritableRoot) {
		l.Notice = workcopy.JoinNotices(l.Notice, "it lacks the changes that its source made to the system: to get them, create it with --writable and the source's other options, or fork the source")
	}
}

// noteReplacedSpec says what a launch loses by having a spec of its own. earlier may be nil.
func noteReplacedSpec(l *workspace.Launch, earlier *fsm.Spec, given *client.TaskSpec, merged bool) {
	switch {
	case merged:
	case l.Create.Replaces != 0:
		l.Notice = workcopy.JoinNotices("restarted with only the image, limits and grants given now; the previous ones are not kept", l.Notice)
	case earlier != nil && earlier.Image != nil && given.Image == "":
		l.Notice = workcopy.JoinNotices("it lacks the save's image, limits and grants, because a new spec replaces all of the old one", l.Notice)
	}
	if l.Memory != "" && len(given.Inputs) > 0 {
		l.Memory = ""
		l.Notice = workcopy.JoinNotices(l.Notice, "it starts without the saved processes, because inputs change its files")
	}
}

// adoptSpecLabels gives a workspace the labels of its spec, unless the request has
// others or the workspace cannot hold them.
func (m *Manager) adoptSpecLabels(l *workspace.Launch, spec *client.TaskSpec) {
	restarts := l.Create.Replaces != 0 // it has labels of its own
	if spec == nil || len(spec.Labels) == 0 || l.Options.SetLabels || restarts || !workspace.Durable(m.Host.State) {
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
func (m *Manager) chooseFiles(ctx context.Context, c *Request, req client.WorkspaceRequest, l *workspace.Launch) (spec *fsm.Spec, inherits bool, err error) {
	switch {
	case req.FromSave != "" && req.From != "":
		return nil, false, problem.InvalidAt("body.from_save", "cannot be combined with from")
	case req.FromSave != "":
		save, err := m.FindSave(ctx, c, ReadAction, req.FromSave)
		if err != nil {
			return nil, false, err
		}
		spec = l.FromSave(save)
		m.limitMemory(c, l, saveResource(save), false)
		return spec, true, nil
	case req.From == "" || fsm.ValidDigest(req.From):
		l.Create.From = req.From
		return nil, false, taskspec.GuardDigests(m.Host.State, m.Host.Pipeline, c.Caller).Check(req.From)
	}
	source, err := m.Find(ctx, c, ReadAction, req.From)
	if err != nil {
		return nil, false, err
	}
	if req.From != req.Name {
		if source.Blob == "" {
			return nil, false, problem.New(client.CodeConflict, "workspace %q has no save yet: run holdfast workspace save %[1]s", source.Name)
		}
		l.Create.From = source.Blob
		l.Notice = workspace.UnsavedSourceNotice(m.Record(source))
		return nil, false, nil
	}
	spec, err = l.Restart(m.Record(source))
	if err != nil {
		return nil, false, launchProblem(err)
	}
	if source.Owner != c.Principal {
		spec = nil
	}
	m.limitMemory(c, l, workspace.Resource(source), false)
	return spec, true, m.Host.Pipeline.Check(c.Caller, "delete-workspace", workspace.Resource(source))
}
