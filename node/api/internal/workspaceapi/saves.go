package workspaceapi

import (
	"context"
	"net/http"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/workspace"
)

func (s *Routes) registerSaves() {
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "create-workspace-save", Access: ForOwner, Method: http.MethodPost, Path: "/v1/workspaces/{name}/saves", Status: http.StatusCreated,
		Summary: "Save a workspace under a name", Description: "The save is kept until it is deleted, with the workspace's image, limits and grants.",
		Mutation: true, Long: true, Rate: pipeline.RateFiles, Body: client.WorkspaceSaveRequest{},
	}), s.createWorkspaceSave)
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "list-workspace-saves", Access: core.ForViewer, Method: http.MethodGet, Path: "/v1/workspace-saves",
		Summary: "List named saves", Description: "Includes the saves recovered from nodes that returned.",
	}), s.listWorkspaceSaves)
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "delete-workspace-save", Access: ForOwnerOrOperator, Method: http.MethodDelete, Path: "/v1/workspace-saves/{name}", Status: http.StatusNoContent,
		Summary: "Delete a named save", Description: "Workspaces that were created from it keep their files.", Mutation: true,
	}), s.deleteWorkspaceSave)
}

// savedWorkspace authorizes the request, and returns the workspace with a save of its
// current files. The notice says what the save left out.
func (s *Routes) savedWorkspace(ctx context.Context, c *core.Call, name string) (w fsm.Workspace, omitted workspace.Omission, err error) {
	saved, omitted, err := s.savedWithMemory(ctx, c, name, false)
	return saved.Workspace, omitted, err
}

// mayUseMemory reports whether the caller may get a workspace's processes, which hold its secrets.
func (s *Routes) mayUseMemory(c *core.Call, r pipeline.Resource) bool {
	return s.Pipe.Check(c.Caller, "exec-workspace", r) == nil
}

// savedWithMemory is savedWorkspace that may also save the processes. The record is as of that save.
func (s *Routes) savedWithMemory(ctx context.Context, c *core.Call, name string, memory bool) (saved fsm.WorkspaceRecord, omitted workspace.Omission, err error) {
	w, err := s.FindWorkspace(ctx, c, c.Op.ID, name)
	if err != nil {
		return saved, omitted, err
	}
	if record := s.recordOf(w); record.SaveIsCurrent() {
		return record, omitted, nil
	}
	session, err := s.useWorkspace(ctx, c, w, sessions.Request{Op: sessions.OpSave})
	if err != nil {
		return saved, omitted, err
	}
	defer session.Close()
	result, err := session.Run(ctx, sessions.Request{Op: sessions.OpSave, Memory: memory && s.mayUseMemory(c, workspace.Resource(w))}, sessions.Streams{})
	if err != nil {
		return saved, omitted, err
	}
	w, err = s.FindWorkspace(ctx, c, c.Op.ID, name)
	if result.Message == "" { // an earlier failure is over
		setNotice(c, workspace.Notice(s.recordOf(w), session.Fresh))
	}
	return workspace.AtSave(s.recordOf(w), result), workspace.OmissionOf(result), err
}

func (s *Routes) saveWorkspace(ctx context.Context, c *core.Call, in *WorkspacePath) (*core.Reply[client.Workspace], error) {
	w, omitted, err := s.savedWorkspace(ctx, c, in.Name)
	if err != nil {
		return nil, err
	}
	out := s.ShowWorkspace(c, w)
	record := s.recordOf(w)
	out.Notice = workspace.Notice(record, false)
	if omitted.Message != "" {
		out.Notice = workspace.JoinNotices(workspace.RollbackNotice(record), omitted.Message)
	}
	return &core.Reply[client.Workspace]{Freshness: core.Freshness{Index: s.Host.State.Index()}, Body: out}, nil
}

func saveResource(save fsm.WorkspaceSave) pipeline.Resource {
	return pipeline.Resource{Kind: "workspace", Name: save.Workspace, Namespace: save.Namespace, Owner: save.Owner}
}

// findWorkspaceSave returns a named save on which the caller holds an action.
func (s *Routes) findWorkspaceSave(ctx context.Context, c *core.Call, action, name string) (fsm.WorkspaceSave, error) {
	if _, err := s.Barrier(ctx, core.ReadParams{}); err != nil {
		return fsm.WorkspaceSave{}, err
	}
	save, ok := fsm.WorkspaceSaves.Get(s.Host.State, c.Namespace+"/"+name)
	if !ok {
		return save, problem.New(client.CodeNotFound, "save %.70q does not exist: see holdfast workspace saves", name)
	}
	return save, s.authorizeOwned(c, action, saveResource(save))
}

// memorySize is all that is shown of a memory image: whoever knows its digest can read it.
func (s *Routes) memorySize(namespace, image string) int64 {
	if image == "" {
		return 0
	}
	b, _ := fsm.FindBlob(s.Host.State, namespace, image)
	return b.Size
}

func (s *Routes) showWorkspaceSave(c *core.Call, save fsm.WorkspaceSave) client.WorkspaceSave {
	b, _ := fsm.FindBlob(s.Host.State, save.Namespace, save.Blob)
	out := client.WorkspaceSave{
		Name: save.Name, Namespace: save.Namespace, Workspace: save.Workspace, Owner: save.Owner,
		CreatedAt: time.Unix(0, save.CreatedAt).UTC(), Size: b.Size, Recovered: save.Recovered,
		MemorySize: s.memorySize(save.Namespace, save.Memory),
	}
	if s.Pipe.Check(c.Caller, readWorkspaceAction, saveResource(save)) == nil {
		out.Digest = save.Blob
	}
	return out
}

func (s *Routes) createWorkspaceSave(ctx context.Context, c *core.Call, in *workspaceBodyInput) (*core.Reply[client.WorkspaceSave], error) {
	var req client.WorkspaceSaveRequest
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if err := fsm.ValidateSaveName(req.Name); err != nil {
		return nil, problem.InvalidAt("body.name", "%s", err)
	}
	c.Target = c.Namespace + "/" + in.Name + " as " + req.Name
	w, omitted, err := s.savedWithMemory(ctx, c, in.Name, !req.FilesOnly)
	if err != nil {
		return nil, err
	}
	save := fsm.WorkspaceSave{Namespace: w.Namespace, Name: req.Name, Owner: w.Owner, Workspace: w.Name, Blob: w.Blob}
	if !req.FilesOnly {
		save.Memory = w.State.Memory.Image()
		omitted.Message = workspace.JoinNotices(omitted.Message, workspace.LostSourceNotice(w))
	}
	if spec := w.Spec(); spec != nil {
		if save.Spec, err = fsm.Marshal(*spec); err != nil {
			return nil, err
		}
	}
	id, err := s.ChangeID(c, in.Key, in.RawBody) // a retry may save other files
	if err != nil {
		return nil, err
	}
	_, index, err := s.ProposeAs(ctx, c, id, fsm.CmdPutWorkspaceSave, save)
	save.CreatedAt = s.Now().UnixNano()
	out := s.showWorkspaceSave(c, save)
	out.Notice = omitted.Message
	return &core.Reply[client.WorkspaceSave]{Freshness: core.Freshness{Index: index}, Body: out}, err
}

func (s *Routes) listWorkspaceSaves(ctx context.Context, c *core.Call, in *core.ReadInput) (*core.Reply[client.WorkspaceSaveList], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.WorkspaceSaveList{Saves: []client.WorkspaceSave{}}
	for _, save := range fsm.WorkspaceSaves.List(s.Host.State, c.Namespace+"/") {
		list.Saves = append(list.Saves, s.showWorkspaceSave(c, save))
	}
	return &core.Reply[client.WorkspaceSaveList]{Freshness: fresh, Body: list}, nil
}

func (s *Routes) deleteWorkspaceSave(ctx context.Context, c *core.Call, in *deleteWorkspaceInput) (*core.Freshness, error) {
	c.Target = c.Namespace + "/" + in.Name
	// A missing save is left to the state machine, which recognizes a retry.
	if _, err := s.findWorkspaceSave(ctx, c, c.Op.ID, in.Name); err != nil && problem.From(err).Code() != client.CodeNotFound {
		return nil, err
	}
	cmd := fsm.DeleteWorkspaceSave{Namespace: c.Namespace, Name: in.Name}
	if s.Pipe.Check(c.Caller, c.Op.ID, pipeline.Resource{Kind: "workspace"}) != nil {
		cmd.Owner = c.Principal
	}
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdDeleteWorkspaceSave, in.Key, cmd)
	return &core.Freshness{Index: index}, err
}
