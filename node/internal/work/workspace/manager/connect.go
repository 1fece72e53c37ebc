package manager

import (
	"context"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/security/owners"
	"holdfast/node/internal/storage/workdir"
	"holdfast/node/internal/work/pools"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/waiting"
	"holdfast/node/internal/work/workspace"
)

const (
	attemptWait   = time.Minute // for a task to start or resume
	workspaceWait = 10 * time.Minute
)

// Open authorizes the request and connects to the workspace, which it starts
// if the request is a use. The response gets the workspace's notice.
func (m *Manager) Open(ctx context.Context, c *Request, name string, req sessions.Request) (*sessions.Session, error) {
	w, err := m.Find(ctx, c, c.Action, name)
	if err != nil {
		return nil, err
	}
	if !c.Mutation || req.Op == sessions.OpConnect {
		m.noteRead(c, w, req)
	}
	return m.useWorkspace(ctx, c, w, req)
}

func (m *Manager) useWorkspace(ctx context.Context, c *Request, w fsm.Workspace, req sessions.Request) (*sessions.Session, error) {
	wait := attemptWait
	if req.Observes() || m.takesTurns(w) { // its process is under way, and may be waiting for its turn
		wait = workspaceWait
	}
	for starts := 0; ; starts++ {
		session, err := m.connectWorkspace(ctx, c, w, wait)
		if err == nil {
			m.allowRejoin(c, w, session)
			return m.admit(ctx, c, w, req, session)
		}
		if err != ErrTaskEnded {
			return nil, err
		}
		record := m.Record(w)
		if req.Observes() && record.Suspended() {
			next, err := m.awaitResume(ctx, c, w, false)
			if err == ErrTaskEnded {
				return nil, m.workspaceStopped(w)
			} else if err != nil {
				return nil, err
			}
			w = next
			continue
		}
		carriesOn := record.Task != w.Task || suspended(record, m.Host.ClusterTime())
		if !carriesOn && !sessions.MayStart(ctx, req, time.Unix(0, record.State.Deadline), m.Host.ClusterTime()) {
			return nil, m.workspaceStopped(w)
		}
		task, ok := m.Host.State.Task(w.Task)
		failed := starts > 0 && ok && task.State != fsm.Succeeded && !carriesOn
		if starts >= 3 || failed {
			return nil, m.workspaceStopped(w)
		}
		if w, err = m.startOnUse(ctx, c, w, client.WorkspaceStart{}); err != nil {
			return nil, err
		}
	}
}

// connectWorkspace returns ErrTaskEnded for a stopped workspace.
func (m *Manager) connectWorkspace(ctx context.Context, c *Request, w fsm.Workspace, wait time.Duration) (*sessions.Session, error) {
	task, ok := m.Host.State.Task(w.Task)
	queued := ok && task.State == fsm.Queued
	if queued && !workspace.AnyNodeSuits(m.Host.State, task.Shape) && !pools.MayStart(m.Host.State, task.Shape) {
		return nil, problem.New(client.CodeConflict, "workspace %s cannot be placed: %s. It starts when such a node joins; otherwise stop it and start it with other limits, or delete it", w.Name, waiting.ForShape(m.Host.State, task.Shape))
	}
	session, err := m.openAttempt(ctx, c, w.Task, patience{stalled: wait})
	if err != nil {
		if now := m.Show(c.Caller, w); now.Waiting != "" && ctx.Err() == nil {
			err = problem.New(client.CodeConflict, "workspace %s is not ready after %s: %s", w.Name, wait, now.Waiting)
		}
		return nil, err
	}
	// The node has recorded its copy, and perhaps a rollback, but this server may lag.
	if m.Record(w).Phase() == fsm.PhaseStarting {
		if err := m.Refresh(ctx); err != nil {
			session.Close()
			return nil, err
		}
	}
	c.SetNotice(workspace.Notice(m.Record(w), session.Fresh))
	return session, nil
}

func (m *Manager) workspaceStopped(w fsm.Workspace) error {
	format := "workspace %s has stopped (%s): start it with holdfast workspace start %[1]s"
	if task, ok := m.Host.State.Task(w.Task); ok && task.EndReason == fsm.EndStartFailed {
		format = "workspace %s could not start (%s): correct its options and pass them to holdfast workspace create %[1]s --from %[1]s"
	}
	return problem.New(client.CodeConflict, format, w.Name, m.whyStopped(w))
}

// Wait returns a workspace once it takes commands. It does not start a stopped one.
func (m *Manager) Wait(ctx context.Context, c *Request, name string) (*client.Workspace, error) {
	w, err := m.Find(ctx, c, c.Action, name)
	if err != nil {
		return nil, err
	}
	session, err := m.connectWorkspace(ctx, c, w, workspaceWait)
	for err == ErrTaskEnded && m.takesTurns(w) {
		if w, err = m.awaitResume(ctx, c, w, false); err != nil {
			break
		}
		session, err = m.connectWorkspace(ctx, c, w, workspaceWait)
	}
	if err == ErrTaskEnded && justSlept(m.Record(w), m.Host.ClusterTime()) {
		return m.currentWorkspace(c, name) // it did start, and its first command wakes it
	}
	if err == ErrTaskEnded {
		return nil, m.workspaceStopped(w)
	} else if err != nil {
		return nil, err
	}
	session.Close()
	return m.currentWorkspace(c, name)
}

// Enter opens a session for a request, and completes it. Whoever may not use
// the workspace's grants can still read /work, to rescue files, and end processes.
func (m *Manager) Enter(ctx context.Context, c *Request, name string, req *sessions.Request) (*sessions.Session, error) {
	session, err := m.Open(ctx, c, name, *req)
	if err != nil {
		return nil, err
	}
	_, denied := m.Specs.HoldsGrants(c.Caller, session.Task)
	if denied != nil && needsGrants(req.Op, session.Task) {
		session.Close()
		return nil, denied
	}
	// The rest of the sandbox holds secrets and the node's directories.
	req.Anywhere = denied == nil && m.Host.Pipeline.Check(c.Caller, "exec-workspace", pipeline.Resource{Kind: "workspace", Name: name, Owner: session.Task.Owner}) == nil
	if req.Op == sessions.OpAttach && !req.Anywhere { // whoever may run a command there can read the secrets themselves
		if why := owners.WhyOutputIsWithheld(m.Host, c.Caller, session.Task); why != "" {
			session.Close()
			return nil, problem.New(client.CodeForbidden, "%s", why)
		}
	}
	return session, nil
}

func needsGrants(op sessions.Op, task *fsm.TaskView) bool {
	switch op {
	case sessions.OpProcesses, sessions.OpProcess, sessions.OpSignal:
		return false
	case sessions.OpRead, sessions.OpStat, sessions.OpList, sessions.OpWatch:
		return slices.ContainsFunc(task.Shape.Volumes, func(v fsm.VolumeMount) bool { return blob.Within(v.Target, workdir.Path) })
	}
	return true
}

// sessionUser returns the user that a request names for its session with a task, or "".
func sessionUser(c *Request, task *fsm.TaskView) (string, *problem.Error) {
	user := c.User
	if user == "" {
		return "", nil
	}
	if len(user) > taskspec.MaxUserBytes || !taskspec.UserAndGroup.MatchString(user) {
		return "", problem.InvalidAt("header."+client.UserHeader, "must be USER or USER:GROUP, each a name or a number")
	}
	if spec := decodeWorkspaceSpec(task.SpecBytes); spec == nil || spec.Runtime == "" {
		return "", problem.InvalidAt("header."+client.UserHeader, "the sandbox has one user: acting as another needs --runtime gvisor")
	}
	return user, nil
}

// OpenTask authorizes the request and connects to any running task.
func (m *Manager) OpenTask(ctx context.Context, c *Request, task *fsm.TaskView) (*sessions.Session, error) {
	id := task.ID
	if err := m.authorizeTask(c, task); err != nil {
		return nil, err
	}
	session, err := m.OpenAttempt(ctx, c, id, attemptWait)
	if err == ErrTaskEnded {
		return nil, problem.New(client.CodeConflict, "task %s has ended (%s): exec and forward need a running task", id, m.whyEnded(id))
	}
	return session, err
}
