package manager

import (
	"cmp"
	"context"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/workspace"
)

// source is the workspace or named save that a request's From stands for.
type source struct {
	resource  pipeline.Resource
	createdAt int64
	spec      *fsm.Spec // nil if it is unknown
}

func workspaceSource(w fsm.WorkspaceRecord) source {
	spec := w.Spec()
	if spec != nil && w.SaveHasInputs() {
		spec.Inputs = nil
	}
	return source{workspace.Resource(w.Workspace), w.CreatedAt, spec}
}

// findSource takes a digest for the caller's oldest workspace or save that has it, since copies have it too.
func (m *Manager) findSource(c *pipeline.Caller, from string) source {
	if !fsm.ValidDigest(from) {
		w, _ := m.Host.State.Workspace(c.Namespace + "/" + from)
		return workspaceSource(w)
	}
	var found []source
	for _, w := range m.Host.State.Workspaces(c.Namespace + "/") {
		if w.Blob == from && w.Owner == c.Principal {
			found = append(found, workspaceSource(w))
		}
	}
	for _, save := range fsm.WorkspaceSaves.List(m.Host.State, c.Namespace+"/") {
		if save.Blob == from && save.Owner == c.Principal {
			found = append(found, source{saveResource(save), save.CreatedAt, new(workspace.Launch).FromSave(save)})
		}
	}
	if len(found) == 0 {
		return source{}
	}
	return slices.MinFunc(found, func(a, b source) int { return cmp.Compare(a.createdAt, b.createdAt) })
}

// UseSource is UseTemplate for the From of a workspace called name. It leaves out the
// volumes that the source writes, and returns those that change has not replaced. The notice says what else it lacks.
func (m *Manager) UseSource(ctx context.Context, c *pipeline.Caller, name, from string, change func(*client.WorkspaceRequest) error) (_ client.WorkspaceRequest, omitted []string, notice string, err error) {
	t := resolvedTemplate{WorkspaceRequest: client.WorkspaceRequest{From: from, Spec: &client.TaskSpec{}}}
	if err := m.Refresh(ctx); err != nil {
		return t.WorkspaceRequest, nil, "", &problem.From(err).Problem
	}
	s := m.findSource(c, from)
	if s.spec == nil || m.Host.Pipeline.Check(c, ReadAction, s.resource) != nil { // Create judges access to the files
		notice = "it has only the files of its source, whose image, limits and grants are not known: to keep those, start from a workspace's name or a template"
	} else {
		notice = s.passOn(&t.WorkspaceRequest, c.Principal)
		m.attributeImage(c, &t, s)
	}
	inherited := t.Spec.Volumes
	if name != from {
		t.Spec.Volumes = slices.DeleteFunc(slices.Clone(inherited), func(v client.VolumeMount) bool { return v.Mode == client.VolumeReadWrite })
	}
	err = m.customize(ctx, c, from, &t, change)
	for _, old := range inherited {
		mounted := slices.ContainsFunc(t.Spec.Volumes, func(v client.VolumeMount) bool { return v.Name == old.Name || v.Target == old.Target })
		if !mounted {
			omitted = append(omitted, old.Name)
		}
	}
	return t.WorkspaceRequest, omitted, notice, err
}

// passOn gives a request the source's spec.
func (s source) passOn(req *client.WorkspaceRequest, caller string) (notice string) {
	req.Spec = reusableSpec(s.spec)
	req.Spec.Inputs = taskspec.Show(s.spec).Inputs
	req.IdleTimeout = client.Duration(s.spec.IdleTimeout)
	req.InMemory = s.spec.Durable && s.spec.DiskBytes == 0
	if fsm.ValidDigest(req.From) {
		notice = "it inherits the image, limits and grants of " + s.resource.Kind + " " + s.resource.Name
	}
	for _, secret := range s.spec.Secrets {
		if s.resource.Owner == caller {
			req.Spec.Secrets = append(req.Spec.Secrets, client.Secret{Name: secret.Name, ValueBase64: secret.Value})
		} else {
			notice = workcopy.JoinNotices(notice, "it does not inherit the inline secret "+secret.Name)
		}
	}
	return notice
}

// attributeImage names whom trustTemplateImage must judge. The caller may have chosen
// another's imported image by its tag, which shows no trust that extends to new grants.
func (m *Manager) attributeImage(c *pipeline.Caller, t *resolvedTemplate, s source) {
	t.author, t.createdAt = s.resource.Owner, s.createdAt
	t.importedImage = s.spec.Image != nil && s.spec.Image.Registry == fsm.ImportedRegistry
	if !t.importedImage || t.author != c.Principal {
		return
	}
	for _, image := range fsm.Images.List(m.Host.State, c.Namespace+"/") {
		if image.Digest != s.spec.Image.Digest {
			continue
		}
		t.author, t.createdAt = image.Owner, image.ImportedAt
		if image.Owner == c.Principal {
			return
		}
	}
}
