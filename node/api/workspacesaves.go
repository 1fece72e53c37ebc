package api

import (
	"context"
	"net/http"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/workspace"
)

func init() {
	addRoutes(func(s *server) {
		register(s, workspaceRoute(operation{
			id: "create-workspace-save", access: forOwner, method: http.MethodPost, path: "/v1/workspaces/{name}/saves", status: http.StatusCreated,
			summary: "Save a workspace under a name", description: "The save is kept until it is deleted, with the workspace's image, limits and grants.",
			mutation: true, long: true, rate: pipeline.RateFiles, body: client.WorkspaceSaveRequest{},
		}), s.createWorkspaceSave)
		register(s, workspaceRoute(operation{
			id: "list-workspace-saves", access: forViewer, method: http.MethodGet, path: "/v1/workspace-saves",
			summary: "List named saves", description: "Includes the saves recovered from nodes that returned.",
		}), s.listWorkspaceSaves)
		register(s, workspaceRoute(operation{
			id: "delete-workspace-save", access: forOwnerOrOperator, method: http.MethodDelete, path: "/v1/workspace-saves/{name}", status: http.StatusNoContent,
			summary: "Delete a named save", description: "Workspaces that were created from it keep their files.", mutation: true,
		}), s.deleteWorkspaceSave)
	})
}

// savedWorkspace authorizes the request, and returns the workspace with a save of its
// current files. The notice says what the save left out.
func (s *server) savedWorkspace(ctx context.Context, c *call, name string) (w fsm.Workspace, omitted workspace.Omission, err error) {
	return s.savedWithMemory(ctx, c, name, false)
}

// mayUseMemory reports whether the caller may get a workspace's processes, which hold its secrets.
func (s *server) mayUseMemory(c *call, r pipeline.Resource) bool {
	return s.pipe.Check(c.Caller, "exec-workspace", r) == nil
}

// savedWithMemory is savedWorkspace that may also save the processes.
func (s *server) savedWithMemory(ctx context.Context, c *call, name string, memory bool) (w fsm.Workspace, omitted workspace.Omission, err error) {
	if w, err = s.findWorkspace(ctx, c, c.op.id, name); err != nil {
		return w, omitted, err
	}
	if record := s.recordOf(w); record.SaveIsCurrent() {
		return record.Workspace, omitted, nil
	}
	session, err := s.useWorkspace(ctx, c, w, attemptWait)
	if err != nil {
		return w, omitted, err
	}
	defer session.Close()
	result, err := session.Run(ctx, sessions.Request{Op: sessions.OpSave, Memory: memory && s.mayUseMemory(c, workspaceResource(w))}, sessions.Streams{})
	if err != nil {
		return w, omitted, err
	}
	w, err = s.findWorkspace(ctx, c, c.op.id, name)
	if result.Message == "" { // an earlier failure is over
		setNotice(c, workspace.Notice(s.recordOf(w), session.Fresh))
	}
	return w, workspace.OmissionOf(result), err
}

func (s *server) saveWorkspace(ctx context.Context, c *call, in *WorkspacePath) (*reply[client.Workspace], error) {
	w, omitted, err := s.savedWorkspace(ctx, c, in.Name)
	if err != nil {
		return nil, err
	}
	out := s.showWorkspace(c, w)
	record := s.recordOf(w)
	out.Notice = workspace.Notice(record, false)
	if omitted.Message != "" {
		out.Notice = workspace.JoinNotices(workspace.RollbackNotice(record), omitted.Message)
	}
	return &reply[client.Workspace]{Freshness{Index: s.host.State.Index()}, out}, nil
}

func saveResource(save fsm.WorkspaceSave) pipeline.Resource {
	return pipeline.Resource{Kind: "workspace", Name: save.Workspace, Namespace: save.Namespace, Owner: save.Owner}
}

// findWorkspaceSave returns a named save on which the caller holds an action.
func (s *server) findWorkspaceSave(ctx context.Context, c *call, action, name string) (fsm.WorkspaceSave, error) {
	if _, err := s.barrier(ctx, ReadParams{}); err != nil {
		return fsm.WorkspaceSave{}, err
	}
	save, ok := fsm.WorkspaceSaves.Get(s.host.State, c.Namespace+"/"+name)
	if !ok {
		return save, newProblem(client.CodeNotFound, "save %.70q does not exist: see holdfast workspace saves", name)
	}
	return save, s.authorizeOwned(c, action, saveResource(save))
}

// memorySize is all that is shown of a memory image: whoever knows its digest can read it.
func (s *server) memorySize(namespace, image string) int64 {
	if image == "" {
		return 0
	}
	b, _ := fsm.FindBlob(s.host.State, namespace, image)
	return b.Size
}

func (s *server) showWorkspaceSave(c *call, save fsm.WorkspaceSave) client.WorkspaceSave {
	b, _ := fsm.FindBlob(s.host.State, save.Namespace, save.Blob)
	out := client.WorkspaceSave{
		Name: save.Name, Namespace: save.Namespace, Workspace: save.Workspace, Owner: save.Owner,
		CreatedAt: time.Unix(0, save.CreatedAt).UTC(), Size: b.Size, Recovered: save.Recovered,
		MemorySize: s.memorySize(save.Namespace, save.Memory),
	}
	if s.pipe.Check(c.Caller, readWorkspaceAction, saveResource(save)) == nil {
		out.Digest = save.Blob
	}
	return out
}

func (s *server) createWorkspaceSave(ctx context.Context, c *call, in *workspaceBodyInput) (*reply[client.WorkspaceSave], error) {
	var req client.WorkspaceSaveRequest
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if err := fsm.ValidateSaveName(req.Name); err != nil {
		return nil, invalidAt("body.name", "%s", err)
	}
	c.target = c.Namespace + "/" + in.Name + " as " + req.Name
	saved, omitted, err := s.savedWithMemory(ctx, c, in.Name, !req.FilesOnly)
	if err != nil {
		return nil, err
	}
	w := s.recordOf(saved)
	save := fsm.WorkspaceSave{Namespace: w.Namespace, Name: req.Name, Owner: w.Owner, Workspace: w.Name, Blob: w.Blob}
	if !req.FilesOnly {
		save.Memory = w.State.Memory.Image()
	}
	if spec := w.Spec(); spec != nil {
		if save.Spec, err = fsm.Marshal(*spec); err != nil {
			return nil, err
		}
	}
	id, err := s.changeID(c, in.Key, in.RawBody) // a retry may save other files
	if err != nil {
		return nil, err
	}
	_, index, err := s.proposeAs(ctx, c, id, fsm.CmdPutWorkspaceSave, save)
	save.CreatedAt = s.cfg.Now().UnixNano()
	out := s.showWorkspaceSave(c, save)
	out.Notice = omitted.Message
	return &reply[client.WorkspaceSave]{Freshness{Index: index}, out}, err
}

func (s *server) listWorkspaceSaves(ctx context.Context, c *call, in *readInput) (*reply[client.WorkspaceSaveList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.WorkspaceSaveList{Saves: []client.WorkspaceSave{}}
	for _, save := range fsm.WorkspaceSaves.List(s.host.State, c.Namespace+"/") {
		list.Saves = append(list.Saves, s.showWorkspaceSave(c, save))
	}
	return &reply[client.WorkspaceSaveList]{fresh, list}, nil
}

func (s *server) deleteWorkspaceSave(ctx context.Context, c *call, in *deleteWorkspaceInput) (*Freshness, error) {
	c.target = c.Namespace + "/" + in.Name
	// A missing save is left to the state machine, which recognizes a retry.
	if _, err := s.findWorkspaceSave(ctx, c, c.op.id, in.Name); err != nil && asProblem(err).code() != client.CodeNotFound {
		return nil, err
	}
	cmd := fsm.DeleteWorkspaceSave{Namespace: c.Namespace, Name: in.Name}
	if s.pipe.Check(c.Caller, c.op.id, pipeline.Resource{Kind: "workspace"}) != nil {
		cmd.Owner = c.Principal
	}
	index, _, err := s.proposeChange(ctx, c, fsm.CmdDeleteWorkspaceSave, in.Key, cmd)
	return &Freshness{Index: index}, err
}
