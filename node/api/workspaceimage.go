package api

import (
	"context"
	"net/http"

	"holdfast/client"
	"holdfast/node/internal/images"
)

func init() {
	addRoutes(func(s *server) {
		register(s, workspaceRoute(operation{
			id: "get-workspace-image", access: forOwner, method: http.MethodGet, path: "/v1/workspaces/{name}/image",
			summary: "Get the configuration of a workspace's image", description: "A commit can store a changed one.",
			problems: []string{client.CodeRegistryFailed},
		}), s.getWorkspaceImage)
	})
}

func (s *server) getWorkspaceImage(ctx context.Context, c *call, in *WorkspacePath) (*reply[client.WorkspaceImage], error) {
	w, err := s.findWorkspace(ctx, c, c.op.id, in.Name)
	if err != nil {
		return nil, err
	}
	spec := s.workspaceSpec(w)
	if spec == nil || spec.Image == nil {
		return nil, newProblem(client.CodeConflict, "workspace %s has no image", w.Name)
	}
	image, err := images.Feature.Of(s.host).Describe(ctx, c.Principal, spec, s.architectureOf(w.Task))
	return &reply[client.WorkspaceImage]{Freshness{Index: s.host.State.Index()}, image}, err
}
