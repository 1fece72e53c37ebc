package manager

import (
	"context"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
)

// Each deletion returns its log index. It leaves a missing object to the state machine,
// which recognizes a retry.

// Delete stops a workspace and discards its files.
func (m *Manager) Delete(ctx context.Context, c *Request, name string) (uint64, error) {
	_, err := m.Find(ctx, c, c.Action, name)
	mayBeRetry := isNotFound(err) && fsm.ValidateWorkspaceName(name) == nil
	if err != nil && !mayBeRetry {
		return 0, err
	}
	cmd := fsm.DeleteWorkspace{Namespace: c.Namespace, Name: name, Owner: m.requiredOwner(c, "workspace")}
	return c.ProposeChange(ctx, fsm.CmdDeleteWorkspace, c.Key, cmd)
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
