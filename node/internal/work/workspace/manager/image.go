package manager

import (
	"context"
	"io"
	"runtime"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/images"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/workspace"
)

// Commit stores an image of a writable workspace. The caller records it under req.Name,
// which must be a valid name for an imported image.
func (m *Manager) Commit(ctx context.Context, c *Request, name string, req client.ImageCommit) (fsm.ImportedImage, LeftOut, error) {
	var none fsm.ImportedImage
	w, err := m.Find(ctx, c, c.Action, name)
	if err != nil {
		return none, LeftOut{}, err
	}
	if err := m.Host.Pipeline.Check(c.Caller, "import-image", pipeline.Resource{Namespace: c.Namespace}); err != nil {
		return none, LeftOut{}, err
	}
	spec := m.Spec(w)
	if spec == nil || !spec.Writable || spec.Image == nil {
		return none, LeftOut{}, problem.New(client.CodeConflict, "workspace %s has no writable system: create one with --image and --writable", w.Name)
	}
	digest := req.From
	if digest == "" {
		var omitted workcopy.Omission
		w, omitted, err = m.Saved(ctx, c, name)
		if err != nil {
			return none, LeftOut{}, err
		}
		if omitted.System {
			return none, LeftOut{}, problem.New(client.CodeConflict, "no image was made: %s", omitted.Message)
		}
		digest = w.Blob
	}
	saved, err := m.OpenStored(ctx, c.Caller, "body.from", digest)
	if err != nil {
		return none, LeftOut{}, err
	}
	changes := images.Changes{
		Spec: spec, Config: req.Config, Architecture: m.architectureOf(w.Task), Archive: saved, Prefix: workspace.SystemPrefix, KeepTmp: req.KeepTmp,
	}
	filter := new(homeFilter)
	if !spec.Build { // a Dockerfile names what its image has
		filter, err = m.newHomeFilter(ctx, c, changes, digest, req.Include)
		if err != nil {
			return none, LeftOut{}, err
		}
		changes.LeaveOut = filter.leaveOut
	}
	image, err := images.Feature.Of(m.Host).Commit(ctx, c.Principal, req.Name, changes)
	return image, filter.left, err
}

func (m *Manager) newHomeFilter(ctx context.Context, c *Request, changes images.Changes, digest string, include []string) (*homeFilter, error) {
	base, err := images.Feature.Of(m.Host).Describe(ctx, c.Principal, changes.Spec, changes.Architecture)
	if err != nil {
		return nil, err
	}
	return newHomeFilter(m.seekingSave(ctx, c.Namespace, digest), slices.Concat(base.Config.Env, changes.Spec.Env), include)
}

// Image returns the configuration of a workspace's image.
func (m *Manager) Image(ctx context.Context, c *Request, name string) (*client.WorkspaceImage, error) {
	w, err := m.Find(ctx, c, c.Action, name)
	if err != nil {
		return nil, err
	}
	spec := m.Spec(w)
	if spec == nil || spec.Image == nil {
		return nil, problem.New(client.CodeConflict, "workspace %s has no image", w.Name)
	}
	image, err := images.Feature.Of(m.Host).Describe(ctx, c.Principal, spec, m.architectureOf(w.Task))
	if err != nil {
		return nil, err
	}
	return &image, nil
}

// OpenStored reads a blob that a request names by its digest in a field.
func (m *Manager) OpenStored(ctx context.Context, c *pipeline.Caller, field, digest string) (io.Reader, error) {
	if !fsm.ValidDigest(digest) {
		return nil, problem.InvalidAt(field, "must be a digest of 64 lower-case hex digits")
	}
	if err := taskspec.GuardDigests(m.Host.State, m.Host.Pipeline, c).Check(digest); err != nil {
		return nil, err
	}
	return blobs.Feature.Of(m.Host).Open(ctx, c.Namespace, digest, 0)
}

// architectureOf returns the one that a task requires, that of its node, or else this server's.
func (m *Manager) architectureOf(id fsm.TaskID) string {
	task, ok := m.Host.State.Task(id)
	if !ok {
		return runtime.GOARCH
	}
	node, _ := m.Host.State.Node(task.Node)
	for _, architecture := range []string{"amd64", "arm64"} {
		ability := images.Ability(architecture)
		if slices.Contains(task.Shape.Abilities, ability) || slices.Contains(node.Abilities, ability) {
			return architecture
		}
	}
	return runtime.GOARCH
}
