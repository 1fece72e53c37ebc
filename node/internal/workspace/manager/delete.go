package manager

import (
	"cmp"
	"context"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/workspace"
)

// Each deletion returns its log index. It leaves a missing object to the state machine,
// which recognizes a retry.

// Delete stops a workspace and discards its files.
func (m *Manager) Delete(ctx context.Context, c *Request, name string) (uint64, error) {
	w, err := m.Find(ctx, c, c.Action, name)
	mayBeRetry := isNotFound(err) && fsm.ValidateWorkspaceName(name) == nil
	if err != nil && !mayBeRetry {
		return 0, err
	}
	cmd := fsm.DeleteWorkspace{Namespace: c.Namespace, Name: name, Owner: m.requiredOwner(c, "workspace")}
	written := m.Record(w).Volumes
	index, err := c.ProposeChange(ctx, fsm.CmdDeleteWorkspace, c.Key, cmd)
	if err != nil {
		return index, err
	}
	return index, m.awaitVolumes(ctx, name, written)
}

// publishWait ends before clients give up. Whoever mounts the volume next waits for the rest.
const publishWait = 8 * time.Second

// awaitVolumes returns an error if the changes of a deleted workspace to its volumes cannot be published.
func (m *Manager) awaitVolumes(ctx context.Context, name string, written []fsm.Volume) error {
	ctx, cancel := context.WithTimeout(ctx, publishWait)
	defer cancel()
	for _, before := range written {
		v, _ := workspace.AwaitVolume(ctx, m.Host.State, before.Key())
		if v.Dirty && v.Writer == before.Writer && !v.Publishing() {
			return problem.New(client.CodeConflict, "workspace %s was deleted, but its changes to volume %s stay on node %s until they can be published: %s",
				name, v.Name, v.Home.Name, cmp.Or(v.SaveError, "that node is down")).WithEffect(problem.EffectOK)
		}
	}
	return nil
}

// DeleteSave deletes a named save.
func (m *Manager) DeleteSave(ctx context.Context, c *Request, name string) (uint64, error) {
	*c.Target = c.Namespace + "/" + name
	_, err := m.FindSave(ctx, c, c.Action, name)
	if err != nil && !isNotFound(err) {
		return 0, err
	}
	cmd := fsm.DeleteWorkspaceSave{Namespace: c.Namespace, Name: name, Owner: m.requiredOwner(c, "workspace")}
	return c.ProposeChange(ctx, fsm.CmdDeleteWorkspaceSave, c.Key, cmd)
}

// DeleteTemplate deletes a template.
func (m *Manager) DeleteTemplate(ctx context.Context, c *Request, name string) (uint64, error) {
	key := c.Namespace + "/" + name
	*c.Target = key
	if t, ok := fsm.Templates.Get(m.Host.State, key); ok {
		err := m.Host.Pipeline.Check(c.Caller, c.Action, pipeline.Resource{Kind: "template", Name: t.Name, Owner: t.Owner})
		if err != nil {
			return 0, err
		}
	}
	cmd := fsm.DeleteTemplate{Namespace: c.Namespace, Name: name, Owner: m.requiredOwner(c, "template")}
	index, err := c.ProposeChange(ctx, fsm.CmdDeleteTemplate, c.Key, cmd)
	if _, builtIn := builtInTemplates[name]; builtIn && isNotFound(err) {
		return 0, problem.New(client.CodeNotFound, "template %q is built in and cannot be deleted: an operator can replace it with holdfast template create", name)
	}
	return index, err
}

// requiredOwner returns the caller, or "" if the caller may delete anyone's objects of a kind.
// The state machine checks it, since the name may pass to another owner before the command commits.
func (m *Manager) requiredOwner(c *Request, kind string) string {
	if m.Host.Pipeline.Check(c.Caller, c.Action, pipeline.Resource{Kind: kind}) == nil {
		return ""
	}
	return c.Principal
}

func isNotFound(err error) bool {
	return err != nil && problem.From(err).Code() == client.CodeNotFound
}
