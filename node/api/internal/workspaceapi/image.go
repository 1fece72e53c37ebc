package workspaceapi

import (
	"context"
	"net/http"
	"runtime"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/api/internal/storageapi"
	"holdfast/node/internal/images"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/workspace"
)

func (s *Routes) registerCommit() {
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "commit-workspace", Access: ForOwner, Method: http.MethodPost, Path: "/v1/workspaces/{name}/commit",
		Summary:     "Make an image of a writable workspace",
		Description: "Saves the workspace, and imports its image with the changes outside /work as one more layer. Also needs the action import-image.",
		Mutation:    true, Long: true, Rate: pipeline.RateFiles, Body: client.ImageCommit{}, Problems: []string{client.CodeStorageFull, client.CodeRegistryFailed},
	}), s.commitWorkspace)
}

type commitWorkspaceInput struct {
	core.Keyed
	WorkspacePath
	RawBody []byte `contentType:"application/json"`
}

func (s *Routes) commitWorkspace(ctx context.Context, c *core.Call, in *commitWorkspaceInput) (*core.Reply[client.Image], error) {
	var req client.ImageCommit
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	name, err := storageapi.ImportedName("body.name", req.Name)
	if err != nil {
		return nil, err
	}
	w, err := s.manager.Find(ctx, s.request(c), c.Op.ID, in.Name)
	if err != nil {
		return nil, err
	}
	if err := s.Pipe.Check(c.Caller, "import-image", pipeline.Resource{Namespace: c.Namespace}); err != nil {
		return nil, err
	}
	spec := s.manager.Spec(w)
	if spec == nil || !spec.Writable || spec.Image == nil {
		return nil, problem.New(client.CodeConflict, "workspace %s has no writable system: create one with --image and --writable", w.Name)
	}
	digest := req.From
	if digest == "" {
		var omitted workspace.Omission
		if w, omitted, err = s.manager.Saved(ctx, s.request(c), in.Name); err != nil {
			return nil, err
		} else if omitted.System {
			return nil, problem.New(client.CodeConflict, "no image was made: %s", omitted.Message)
		}
		digest = w.Blob
	}
	saved, err := s.openStored(ctx, c, "body.from", digest)
	if err != nil {
		return nil, err
	}
	changes := images.Changes{Spec: spec, Config: req.Config, Architecture: s.architectureOf(w.Task), Archive: saved, Prefix: workspace.SystemPrefix, KeepTmp: req.KeepTmp}
	image, err := images.Feature.Of(s.Host).Commit(ctx, c.Principal, name, changes)
	if err != nil {
		return nil, err
	}
	c.Target += " as " + name + "@" + image.Digest
	fresh, err := s.storage.SetImage(ctx, c, in.Key, image)
	image.Owner, image.ImportedAt = c.Principal, s.Now().UnixNano()
	return &core.Reply[client.Image]{Freshness: fresh, Body: storageapi.ImageOf(image)}, err
}

// architectureOf returns the one that a task requires, that of its node, or else this server's.
func (s *Routes) architectureOf(id fsm.TaskID) string {
	if task, ok := s.Host.State.Task(id); ok {
		node, _ := s.Host.State.Node(task.Node)
		for _, architecture := range []string{"amd64", "arm64"} {
			ability := images.Ability(architecture)
			if slices.Contains(task.Shape.Abilities, ability) || slices.Contains(node.Abilities, ability) {
				return architecture
			}
		}
	}
	return runtime.GOARCH
}

func (s *Routes) registerImage() {
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "get-workspace-image", Access: ForOwner, Method: http.MethodGet, Path: "/v1/workspaces/{name}/image",
		Summary: "Get the configuration of a workspace's image", Description: "A commit can store a changed one.",
		Problems: []string{client.CodeRegistryFailed},
	}), s.getWorkspaceImage)
}

func (s *Routes) getWorkspaceImage(ctx context.Context, c *core.Call, in *WorkspacePath) (*core.Reply[client.WorkspaceImage], error) {
	w, err := s.manager.Find(ctx, s.request(c), c.Op.ID, in.Name)
	if err != nil {
		return nil, err
	}
	spec := s.manager.Spec(w)
	if spec == nil || spec.Image == nil {
		return nil, problem.New(client.CodeConflict, "workspace %s has no image", w.Name)
	}
	image, err := images.Feature.Of(s.Host).Describe(ctx, c.Principal, spec, s.architectureOf(w.Task))
	image.BuildSupport = s.manager.RequireBuildSupport() == nil
	return &core.Reply[client.WorkspaceImage]{Freshness: core.Freshness{Index: s.Host.State.Index()}, Body: image}, err
}
