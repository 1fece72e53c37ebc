package api

import (
	"context"
	"net/http"
	"runtime"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/images"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/workspace"
)

func init() {
	addRoutes(func(s *server) {
		register(s, workspaceRoute(operation{
			id: "commit-workspace", access: forOwner, method: http.MethodPost, path: "/v1/workspaces/{name}/commit",
			summary:     "Make an image of a writable workspace",
			description: "Saves the workspace, and imports its image with the changes outside /work as one more layer. Also needs the action import-image.",
			mutation:    true, long: true, rate: pipeline.RateFiles, body: client.ImageCommit{}, problems: []string{client.CodeStorageFull, client.CodeRegistryFailed},
		}), s.commitWorkspace)
	})
}

type commitWorkspaceInput struct {
	Keyed
	WorkspacePath
	RawBody []byte `contentType:"application/json"`
}

func (s *server) commitWorkspace(ctx context.Context, c *call, in *commitWorkspaceInput) (*reply[client.Image], error) {
	var req client.ImageCommit
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	name, err := importedName("body.name", req.Name)
	if err != nil {
		return nil, err
	}
	w, err := s.findWorkspace(ctx, c, c.op.id, in.Name)
	if err != nil {
		return nil, err
	}
	if err := s.pipe.Check(c.Caller, "import-image", pipeline.Resource{Namespace: c.Namespace}); err != nil {
		return nil, err
	}
	spec := s.workspaceSpec(w)
	if spec == nil || !spec.Writable || spec.Image == nil {
		return nil, newProblem(client.CodeConflict, "workspace %s has no writable system: create one with --image and --writable", w.Name)
	}
	w, omitted, err := s.savedWorkspace(ctx, c, in.Name)
	if err != nil {
		return nil, err
	} else if omitted.System {
		return nil, newProblem(client.CodeConflict, "no image was made: %s", omitted.Message)
	}
	saved, err := blobs.Feature.Of(s.host).Open(ctx, c.Namespace, w.Blob, 0)
	if err != nil {
		return nil, err
	}
	changes := images.Changes{Spec: spec, Config: req.Config, Architecture: s.architectureOf(w.Task), Archive: saved, Prefix: workspace.SystemPrefix}
	image, err := images.Feature.Of(s.host).Commit(ctx, c.Principal, name, changes)
	if err != nil {
		return nil, err
	}
	c.target += " as " + name + "@" + image.Digest
	fresh, err := s.setImage(ctx, c, in.Key, image)
	image.Owner, image.ImportedAt = c.Principal, s.cfg.Now().UnixNano()
	return &reply[client.Image]{fresh, imageOf(image)}, err
}

// architectureOf returns that of a task's node, or this server's if it is not known.
func (s *server) architectureOf(id fsm.TaskID) string {
	if task, ok := s.host.State.Task(id); ok {
		node, _ := s.host.State.Node(task.Node)
		for _, architecture := range []string{"amd64", "arm64"} {
			if slices.Contains(node.Abilities, images.Ability(architecture)) {
				return architecture
			}
		}
	}
	return runtime.GOARCH
}
