package manager

import (
	"context"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/workspace"
)

// FindTaskSave returns the save that a task's files_from names, if the caller may read it.
func (m *Manager) FindTaskSave(c *pipeline.Caller, from string) (found taskspec.FoundSave, err error) {
	ctx := context.Background() // Refresh has its own timeout
	if name, ok := strings.CutPrefix(from, taskspec.FromTemplate); ok {
		found.TaskSave, err = m.saveOfTemplate(ctx, c, name)
	} else if name, ok := strings.CutPrefix(from, taskspec.FromWorkspace); ok {
		found.Blob, err = m.saveOfWorkspace(ctx, c, name)
	} else {
		found.Blob, err = from, m.checkSaveDigest(ctx, c, from)
	}
	if err != nil {
		return found, err
	}
	found.HasRoot, found.Native = workspace.DescribeSave(m.Host.State, c.Namespace, found.Blob)
	return found, nil
}

func (m *Manager) saveOfTemplate(ctx context.Context, c *pipeline.Caller, name string) (fsm.TaskSave, error) {
	t, err := m.resolveTemplate(ctx, c, name)
	if t.FromSave == "" || err != nil {
		return fsm.TaskSave{Blob: t.From, Template: name}, err
	}
	save, ok := fsm.WorkspaceSaves.Get(m.Host.State, c.Namespace+"/"+t.FromSave)
	if !ok {
		return fsm.TaskSave{}, problem.New(client.CodeNotFound, "save %.70q has just been deleted", t.FromSave)
	}
	return fsm.TaskSave{Blob: save.Blob}, m.Host.Pipeline.Check(c, ReadAction, saveResource(save))
}

func (m *Manager) saveOfWorkspace(ctx context.Context, c *pipeline.Caller, name string) (string, error) {
	w, err := m.Find(ctx, &Request{Caller: c, Mutation: true, Target: new(string)}, ReadAction, name)
	if err != nil {
		return "", err
	}
	record := m.Record(w)
	if !record.SaveIsCurrent() {
		return "", problem.New(client.CodeConflict, "workspace %s may have changes that no save has: stop it, or give the digest that 'holdfast workspace save %[1]s' prints", name)
	}
	return record.Blob, nil
}

func (m *Manager) checkSaveDigest(ctx context.Context, c *pipeline.Caller, digest string) error {
	if !fsm.ValidDigest(digest) {
		return problem.New(client.CodeInvalid, "is %.70q, want template:NAME, workspace:NAME or the digest of a save", digest)
	}
	if err := m.Host.Pipeline.Check(c, ReadAction, pipeline.Resource{}); err != nil {
		return err
	}
	if err := m.Refresh(ctx); err != nil {
		return err
	}
	if _, r := fsm.FindBlob(m.Host.State, c.Namespace, digest); r.Code != fsm.OK {
		return problem.New(client.CodeNotFound, "no save has this digest: it may have been replaced by a later one")
	}
	return taskspec.GuardDigests(m.Host.State, m.Host.Pipeline, c).Check(digest)
}
