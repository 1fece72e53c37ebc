package partialrestore

import (
	"context"
	"errors"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
)

// This file restores one workspace for a caller that chooses its owner, and then starts it.

// WorkspaceRequest names a backup's workspace, and its new name in the namespace of the same name.
type WorkspaceRequest struct {
	client.WorkspaceRestore
	Principal string
	Namespace string
}

func (w WorkspaceRequest) request() Request {
	it := item{from: thing{kindWorkspace, w.Namespace, w.From}, to: thing{kindWorkspace, w.Namespace, w.Name}}
	only := client.PartialRestore{Only: []string{it.String()}, Owner: client.OwnerNobody, DropGrants: w.DropGrants}
	return Request{PartialRestore: only, Principal: w.Principal, Namespace: w.Namespace}
}

// explain replaces a refusal's advice, which is for a request that can name several things.
func (w WorkspaceRequest) explain(err error) error {
	r, isRefusal := errors.AsType[*refusal](err)
	switch {
	case !isRefusal || r.item == nil:
		return err
	case r.item.from.kind == kindWorkspace:
		return pipeline.Errorf(client.CodeConflict, "workspace %q already exists: choose another name", w.Name)
	}
	return pipeline.Errorf(client.CodeConflict, "workspace %s needs the backup's %s: first restore that with 'holdfast backup restore --only %s', or pass --drop-grants",
		w.From, r.item.from, r.item)
}

// PlannedWorkspace is what RestoreWorkspace would add.
type PlannedWorkspace struct {
	// Record has the former owner, under their present name if the cluster has them.
	Record fsm.WorkspaceRecord
	// Blobs has all of its content, including what the cluster has.
	Blobs []client.ChunkList
}

// PlanWorkspace refuses what RestoreWorkspace would, apart from missing content. It changes nothing.
func (s *Service) PlanWorkspace(ctx context.Context, saved *fsm.State, w WorkspaceRequest) (*PlannedWorkspace, error) {
	c, err := s.compare(ctx, saved)
	if err != nil {
		return nil, err
	}
	return planWorkspace(c, w)
}

func planWorkspace(c *comparison, w WorkspaceRequest) (*PlannedWorkspace, error) {
	p, err := w.request().plan(c, nil, reservation{})
	if err != nil {
		return nil, w.explain(err)
	}
	p.rows.Requires.Blobs = p.files.keys
	if err := c.state.CheckRestored(&p.rows).Err(); err != nil {
		return nil, err
	}
	row := p.rows.Workspaces[0]
	planned := &PlannedWorkspace{Record: fsm.WorkspaceRecord{Workspace: row.Workspace, State: row.State, Durable: true}}
	for _, key := range p.files.keys {
		whole, _ := fsm.Blobs.Get(c.backup, key) // the namespace has the same name there
		var list client.ChunkList
		for _, chunk := range p.files.chunksOf(whole, w.Namespace) {
			list.Chunks = append(list.Chunks, blob.Chunk{Digest: chunk.Digest, Size: chunk.Size})
		}
		planned.Blobs = append(planned.Blobs, list)
	}
	return planned, nil
}

// RestoreWorkspace adds a stopped workspace, for an owner whom the caller has checked. The cluster must have its content.
func (s *Service) RestoreWorkspace(ctx context.Context, saved *fsm.State, w WorkspaceRequest, owner string) error {
	req := w.request()
	req.workspaceOwner = owner
	out, err := s.Restore(ctx, saved, req)
	if err != nil {
		return w.explain(err)
	}
	if !out.Done {
		return pipeline.Errorf(client.CodeNotFound, "the cluster lacks some files of workspace %s: upload the blobs that a dry run lists", w.From)
	}
	return nil
}
