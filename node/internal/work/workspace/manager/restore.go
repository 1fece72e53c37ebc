package manager

import (
	"context"
	"fmt"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/partialrestore"
)

// restoredStartTimeout covers the two proposals that may follow a restore: the start, and the deletion if that fails.
const restoredStartTimeout = time.Minute

// Restore is a partial restore of one workspace under a new name, followed by its start.
// Nothing is kept between the dry run, which lists the blobs to upload, and the restore.
func (m *Manager) Restore(ctx context.Context, c *Request, backup *fsm.State, req client.WorkspaceRestore) (*client.RestoredWorkspace, error) {
	*c.Target = fmt.Sprintf("%s/%.70s from %.70s in a backup dry_run=%t", c.Namespace, req.Name, req.From, req.DryRun)
	if _, p := newLaunch(req.Name, c.Principal, client.WorkspaceStart{}); p != nil {
		return nil, p
	}
	source, err := findInBackup(backup, c.Namespace, req.From)
	if err != nil {
		return nil, err
	}
	if !hasFullSave(source) {
		return nil, problem.New(client.CodeConflict, "workspace %s had no save when this backup was made: choose a later one", source.Name)
	}
	id, err := c.ChangeID(c.Key, req)
	if err != nil {
		return nil, err
	}
	if err := m.Refresh(ctx); err != nil {
		return nil, err
	}
	if isRetry := m.Host.State.TookEffect(id); isRetry {
		w, err := m.currentWorkspace(c, req.Name)
		if err != nil {
			return nil, err
		}
		return &client.RestoredWorkspace{Workspace: w, Owner: w.Owner, Notice: restoreNotice(source)}, nil
	}

	restorer := partialrestore.Feature.Of(m.Host)
	asked := partialrestore.WorkspaceRequest{WorkspaceRestore: req, Principal: c.Principal, Namespace: c.Namespace}
	planned, err := restorer.PlanWorkspace(ctx, backup, asked)
	if err != nil {
		return nil, err
	}
	w, notice := planned.Record, restoreNotice(source)
	if w.Owner != c.Principal && !m.mayKeep(w) {
		w.Owner = c.Principal
		notice = workcopy.JoinNotices(notice, "it is yours and not "+source.Owner+"'s, who is gone or may not have it: see holdfast workspace transfer")
	}
	if _, p := m.restartLaunch(c, w, client.WorkspaceStart{}); p != nil { // before anything is uploaded or added
		return nil, p
	}
	out := &client.RestoredWorkspace{Owner: w.Owner, Notice: notice}
	if req.DryRun {
		out.Blobs = planned.Blobs
		return out, nil
	}
	if err := restorer.RestoreWorkspace(ctx, backup, asked, w.Owner); err != nil {
		return nil, err
	}
	out.Workspace, err = m.startRestored(ctx, c, id, w.Workspace)
	if err != nil {
		return nil, err
	}
	out.Workspace.Notice = workcopy.JoinNotices(notice, out.Workspace.Notice)
	return out, nil
}

// hasFullSave reports whether a workspace can start from its last save alone.
func hasFullSave(w fsm.WorkspaceRecord) bool {
	spec := w.Spec()
	return w.Blob != "" && spec != nil && (len(spec.Inputs) == 0 || w.SaveHasInputs())
}

// mayKeep reports whether the former owner of a restored workspace could create it today.
func (m *Manager) mayKeep(w fsm.WorkspaceRecord) bool {
	hasAccount := strings.HasPrefix(w.Owner, "user:") || strings.HasPrefix(w.Owner, "token:")
	return hasAccount && m.mayOwn(w.Namespace, w.Owner, m.Host.State.Now(), w.Spec()) == nil
}

// startRestored starts a workspace that has just been added, or else deletes it, so that the
// request can be repeated. It outlasts its caller for the same reason.
func (m *Manager) startRestored(ctx context.Context, c *Request, id fsm.RequestID, planned fsm.Workspace) (*client.Workspace, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), restoredStartTimeout)
	defer cancel()
	added, exists := m.Host.State.Workspace(planned.Key())
	if !exists || added.Owner != planned.Owner || added.Blob != planned.Blob {
		return nil, problem.New(client.CodeConflict, "workspace %s was restored, but another request has changed or deleted it", planned.Name).WithEffect(problem.EffectOK)
	}
	started, failure := m.restartWorkspace(ctx, c, id, added, client.WorkspaceStart{})
	if failure == nil {
		return started, nil
	}
	if m.deleteUnstarted(ctx, c, added.Workspace) {
		return nil, failure
	}
	return nil, problem.New(client.CodeConflict, "workspace %s was restored, but may not have started: %v; see holdfast workspace get %[1]s", added.Name, failure).WithEffect(problem.EffectOK)
}

// deleteUnstarted reports whether it has deleted a restored workspace. It leaves one that somebody has started.
func (m *Manager) deleteUnstarted(ctx context.Context, c *Request, w fsm.Workspace) bool {
	if m.Refresh(ctx) != nil {
		return false
	}
	if now, _ := fsm.Workspaces.Get(m.Host.State, w.Key()); now.Task != w.Task {
		return false
	}
	_, err := m.Host.Propose(ctx, c.Principal, fsm.CmdDeleteWorkspace, fsm.DeleteWorkspace{Namespace: w.Namespace, Name: w.Name, Owner: w.Owner})
	return err == nil
}

func findInBackup(backup *fsm.State, namespace, name string) (fsm.WorkspaceRecord, error) {
	if w, ok := backup.Workspace(namespace + "/" + name); ok {
		return w, nil
	}
	const mostNamed = 20
	advice := "it has none there; choose another namespace or backup"
	var names []string
	for _, w := range fsm.Workspaces.List(backup, namespace+"/") {
		names = append(names, w.Name)
	}
	if len(names) > mostNamed {
		names = append(names[:mostNamed], fmt.Sprintf("and %d more", len(names)-mostNamed))
	}
	if len(names) > 0 {
		advice = "it has " + strings.Join(names, ", ")
	}
	return fsm.WorkspaceRecord{}, problem.New(client.CodeNotFound, "the backup has no workspace %.70q in namespace %s: %s", name, namespace, advice)
}

func restoreNotice(source fsm.WorkspaceRecord) string {
	notice := "it has the files that " + source.Name + " was created with"
	if source.SavedAt != 0 {
		notice = fmt.Sprintf("it has the files of %s as saved at %s", source.Name, time.Unix(0, source.SavedAt).UTC().Format(time.RFC3339))
	}
	if source.State.Memory.Image() != "" {
		notice += ", without the processes"
	}
	return notice
}
