package manager

import (
	"context"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/private"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/workspace"
)

const (
	// maxCheckedOutputs is what a task can have, with the optional ones.
	maxCheckedOutputs = 128
	// publishTimeout bounds the wait for a writer whose node is lost.
	publishTimeout = time.Minute
)

// FindTaskSave implements taskspec.Saves.
func (m *Manager) FindTaskSave(c *pipeline.Caller, t *client.TaskSpec) (found taskspec.FoundSave, err error) {
	ctx := context.Background() // Refresh has its own timeout
	var s source
	if name, ok := strings.CutPrefix(t.FilesFrom, taskspec.FromTemplate); ok {
		found.TaskSave, s, err = m.saveOfTemplate(ctx, c, name, t)
	} else if name, ok := strings.CutPrefix(t.FilesFrom, taskspec.FromWorkspace); ok {
		found.Blob, s, err = m.saveOfWorkspace(ctx, c, name)
	} else if name, digest, ok := strings.Cut(t.FilesFrom, taskspec.AtDigest); ok {
		found.Blob = digest
		s, err = m.namedSourceOfDigest(ctx, c, name, digest)
	} else {
		found.Blob = t.FilesFrom
		s, err = m.guessSourceOfDigest(ctx, c, t)
	}
	if err != nil {
		return found, err
	}
	found.Image = s.image()
	found.Native = workspace.IsNativeSave(m.Host.State, c.Namespace, found.Blob)
	if found.Template != "" {
		return found, nil
	}
	if s.spec != nil && !s.unnamed {
		readVolumes(t, taskspec.Show(s.spec).Volumes)
	}
	return found, m.adoptSystem(ctx, c, s, found.Blob, t)
}

// readVolumes mounts the volumes of a task's source read-only, since its files expect them. It can do without a cache.
func readVolumes(t *client.TaskSpec, ofSource []client.VolumeMount) {
	for _, v := range unmounted(ofSource, t) {
		if v.Mode != client.VolumeCache {
			v.Mode = client.VolumeReadOnly
			t.Volumes = append(slices.Clip(t.Volumes), v)
		}
	}
}

// namedSourceOfDigest is for a caller who says which workspace a digest is from.
func (m *Manager) namedSourceOfDigest(ctx context.Context, c *pipeline.Caller, name, digest string) (source, error) {
	if err := m.checkSaveDigest(ctx, c, digest); err != nil {
		return source{}, err
	}
	w, err := m.Find(ctx, &Request{Caller: c, Mutation: true, Target: new(string)}, ReadAction, name)
	if err != nil {
		return source{}, err
	}
	return workspaceSource(m.Record(w)), nil
}

// guessSourceOfDigest is for a digest alone. Copies share it until their own files change, and
// any of the caller's may be meant, so the task gets the volumes of them all.
func (m *Manager) guessSourceOfDigest(ctx context.Context, c *pipeline.Caller, t *client.TaskSpec) (source, error) {
	if err := m.checkSaveDigest(ctx, c, t.FilesFrom); err != nil {
		return source{}, err
	}
	asked := *t
	for _, s := range m.sourcesOfDigest(c.Namespace, t.FilesFrom) {
		if s.spec == nil || s.resource.Owner != c.Principal {
			continue
		}
		wanted := slices.DeleteFunc(unmounted(taskspec.Show(s.spec).Volumes, &asked), func(v client.VolumeMount) bool {
			_, exists := fsm.Volumes.Get(m.Host.State, c.Namespace+"/"+v.Name)
			return v.Mode == client.VolumeCache || !exists
		})
		readVolumes(t, wanted)
		for _, v := range wanted {
			v.Mode = client.VolumeReadOnly
			if !slices.Contains(t.Volumes, v) {
				return source{}, problem.New(client.CodeInvalid, "several of your workspaces or saves have these files, and differ about volume %s at %s: give WORKSPACE@DIGEST or template:SAVE", v.Name, v.Target)
			}
		}
	}
	return m.sourceOfDigest(c, t.FilesFrom), nil
}

// saveOfTemplate returns a source for a named save. For a template, it completes the spec itself.
func (m *Manager) saveOfTemplate(ctx context.Context, c *pipeline.Caller, name string, spec *client.TaskSpec) (fsm.TaskSave, source, error) {
	t, err := m.resolveTemplate(ctx, c, name)
	if err != nil {
		return fsm.TaskSave{}, source{}, err
	}
	if t.FromSave == "" {
		return fsm.TaskSave{Blob: t.From, Template: name}, source{}, m.adoptTemplate(ctx, c, name, t, spec)
	}
	save, ok := fsm.WorkspaceSaves.Get(m.Host.State, c.Namespace+"/"+t.FromSave)
	if !ok {
		return fsm.TaskSave{}, source{}, problem.New(client.CodeNotFound, "save %.70q has just been deleted", t.FromSave)
	}
	return fsm.TaskSave{Blob: save.Blob}, saveSource(save), m.Host.Pipeline.Check(c, ReadAction, saveResource(save))
}

func (m *Manager) adoptTemplate(ctx context.Context, c *pipeline.Caller, name string, t resolvedTemplate, spec *client.TaskSpec) error {
	if t.importedImage && spec.Image == "" {
		if p := m.requireImported(ctx, c, name, t.Spec.Image); p != nil {
			return p
		}
	}
	readVolumes(spec, t.Spec.Volumes)
	return m.adoptSystemOf(ctx, c, t, spec)
}

func (m *Manager) saveOfWorkspace(ctx context.Context, c *pipeline.Caller, name string) (string, source, error) {
	w, err := m.Find(ctx, &Request{Caller: c, Mutation: true, Target: new(string)}, ReadAction, name)
	if err != nil {
		return "", source{}, err
	}
	record := m.Record(w)
	if !record.SaveIsCurrent() {
		return "", source{}, problem.New(client.CodeConflict, "workspace %s may have changes that no save has: stop it, or give the digest that 'holdfast workspace save %[1]s' prints, as %[1]s@DIGEST", name)
	}
	return record.Blob, workspaceSource(record), m.checkLosses(ctx, &Request{Caller: c}, record, sessions.UsesEverything)
}

// CheckTaskSave implements taskspec.Saves.
func (m *Manager) CheckTaskSave(c *pipeline.Caller, spec *fsm.Spec, keepOutputs bool) error {
	if !spec.FreshOutputs && !keepOutputs {
		if err := m.checkOutputs(c.Namespace, spec.Save.Blob, spec.Outputs); err != nil {
			return err
		}
	}
	for _, mount := range spec.Shape.Volumes {
		if mount.Mode == fsm.VolumeReadWrite {
			continue
		}
		if err := m.publishOwnVolume(c, mount.Name); err != nil {
			return err
		}
	}
	return nil
}

// checkOutputs refuses outputs in which a save has files. The caller must be allowed to start from the save.
func (m *Manager) checkOutputs(namespace, digest string, outputs []string) error {
	if digest == "" || len(outputs) == 0 {
		return nil
	}
	if len(outputs) > maxCheckedOutputs {
		return problem.New(client.CodeInvalid, "too many outputs: %d (max %d): put the files in a directory", len(outputs), maxCheckedOutputs)
	}
	used, err := m.outputsWithFiles(namespace, digest, outputs)
	if err != nil || len(used) == 0 {
		return err
	}
	remedy := "add --fresh-outputs (fresh_outputs) to start without them"
	if slices.ContainsFunc(outputs, taskspec.IsEverything) {
		remedy = "name only what the command writes"
	}
	return problem.New(client.CodeInvalid, "the source already has files in the output %s, which would pass for the command's results: %s, or add --keep-outputs (keep_outputs) if they belong there",
		private.List(used), remedy)
}

// publishOwnVolume makes sure that a volume has all that a workspace of the caller's has written to it.
func (m *Manager) publishOwnVolume(c *pipeline.Caller, name string) error {
	v, _ := fsm.FindVolume(m.Host.State, c.Namespace, name)
	writer, _ := m.Host.State.Workspace(c.Namespace + "/" + v.Holder.Workspace)
	if writer.Owner != c.Principal {
		return nil
	}
	unpublished := v.Dirty && !writer.Assigned()
	if !unpublished {
		ctx, cancel := context.WithTimeout(context.Background(), publishTimeout)
		defer cancel()
		err := workspace.Feature.Of(m.Host).FlushVolume(ctx, v, c.Principal)
		unpublished = err != nil
	}
	if unpublished {
		return problem.New(client.CodeConflict, "volume %s lacks the latest changes of workspace %s: try again once 'holdfast workspace save %[2]s' has published them", name, writer.Name)
	}
	return nil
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
