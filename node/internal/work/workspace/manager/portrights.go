package manager

import (
	"context"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
)

// CheckPorts returns nil if a caller may connect to a workspace's ports. It does not start the workspace.
func (m *Manager) CheckPorts(ctx context.Context, c *Request, name string) error {
	w, err := m.Find(ctx, c, c.Action, name)
	if err != nil {
		return err
	}
	return m.Specs.CheckService(c.Caller, w.Namespace, fsm.Service{Target: w.Name, CreatedAt: w.Original().CreatedAt})
}

// CheckTaskPorts is CheckPorts for a task, which need not run.
func (m *Manager) CheckTaskPorts(c *Request, task *fsm.TaskView) error {
	if err := m.authorizeTask(c, task); err != nil {
		return err
	}
	if task.Shape.Gang.Follows() {
		return problem.New(client.CodeConflict, "a gang takes connections only at member 0: use task %s", task.Shape.Gang.First)
	}
	return nil
}

// authorizeTask checks a request that enters a task's sandbox.
func (m *Manager) authorizeTask(c *Request, task *fsm.TaskView) error {
	resource := pipeline.Resource{Kind: "task", Name: task.ID.String(), Owner: task.Owner, Namespace: display.NamespaceOf(task)}
	if err := m.authorizeOwned(c, c.Action, resource); err != nil {
		return err
	}
	return m.Specs.MayUseAccount(c.Caller, task)
}
