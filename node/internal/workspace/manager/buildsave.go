package manager

import (
	"cmp"
	"context"
	"io"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/sessions"
)

// RequireBuildSupport refuses what a node of an earlier release would ignore.
func (m *Manager) RequireBuildSupport() error {
	if r := m.Host.State.RequireLevel(fsm.BuildLevel, "this step of a build"); r.Code != fsm.OK {
		return problem.New(client.CodeConflict, "%s", r.Detail)
	}
	return nil
}

// SaveForBuild is SaveAs for an entry of the build cache.
func (m *Manager) SaveForBuild(ctx context.Context, c *Request, name string, req client.WorkspaceSaveRequest) (*client.WorkspaceSave, uint64, error) {
	if err := m.RequireBuildSupport(); err != nil {
		return nil, 0, err
	}
	if fsm.ValidateSaveName(req.Name) != nil || !strings.HasPrefix(req.Name, fsm.BuildCachePrefix) {
		return nil, 0, problem.InvalidAt("body.name", "must be a save's name that starts with %s", fsm.BuildCachePrefix)
	}
	w, notice, err := m.saveBuildFiles(ctx, c, name, req.Build.Path)
	if err != nil {
		return nil, 0, err
	}
	*c.Target = c.Namespace + "/" + name + " as " + req.Name
	// A later attempt may have resumed from a save that lacks a part of the step.
	task, found := m.Host.State.Task(w.Task)
	spec := m.Spec(w)
	if !found || spec == nil || task.ID.String() != req.Build.Task || int(task.Attempt) != req.Build.Attempt {
		return nil, 0, problem.New(client.CodeConflict, "workspace %s was interrupted, and may lack changes", name)
	}
	save := fsm.WorkspaceSave{Namespace: w.Namespace, Name: req.Name, Owner: w.Owner, Workspace: w.Name, Blob: w.Blob}
	kept := *spec
	kept.Secrets = nil
	kept.UseSecrets = nil
	if save.Spec, err = fsm.Marshal(kept); err != nil {
		return nil, 0, err
	}
	id, err := c.ChangeID(c.Key, c.Body)
	if err != nil {
		return nil, 0, err
	}
	index, err := c.Propose(ctx, id, fsm.CmdPutWorkspaceSave, save)
	save.CreatedAt = m.Host.Now().UnixNano()
	out := m.ShowSave(c.Caller, save)
	out.Notice = notice
	return &out, index, err
}

// saveBuildFiles returns a workspace whose Blob has its current files, or only those of dir.
func (m *Manager) saveBuildFiles(ctx context.Context, c *Request, name, dir string) (w fsm.Workspace, notice string, err error) {
	if dir == "" {
		w, omitted, err := m.Saved(ctx, c, name)
		if err == nil && omitted.System {
			err = problem.New(client.CodeConflict, "no image can be made of the files: %s", omitted.Message)
		}
		return w, omitted.Message, err
	}
	req := sessions.Request{Op: sessions.OpPack, Path: dir, Archive: true}
	session, err := m.Enter(ctx, c, name, &req)
	if err != nil {
		return w, "", err
	}
	defer session.Close()
	stored, err := blobs.Feature.Of(m.Host).Put(ctx, c.Namespace, func(archive io.Writer) error {
		_, err := session.Run(ctx, req, sessions.Streams{Output: func(out client.ExecOutput) error {
			_, err := archive.Write(out.Stdout)
			return err
		}})
		return err
	})
	w, missing := m.Find(ctx, c, c.Action, name)
	w.Blob = stored.Digest
	return w, "", cmp.Or(err, missing)
}
