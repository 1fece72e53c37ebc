package api

import (
	"context"

	"holdfast/fsm"
	"holdfast/node/internal/archive"
)

// findTask is visibleTask for the state and the archive. It returns nil for a task
// that the request does not see.
func (s *server) findTask(ctx context.Context, c *call, id fsm.TaskID) (*fsm.TaskView, error) {
	if v, ok := s.visibleTask(c, id); ok {
		return v, nil
	}
	if segment, state := fsm.FindArchived(s.host.State, id); state != 0 && s.sees(c, segment.Namespace) {
		return s.taskIn(ctx, segment.Namespace, id)
	}
	return nil, nil
}

// requireTask is findTask with an error instead of nil.
func (s *server) requireTask(ctx context.Context, c *call, id fsm.TaskID) (*fsm.TaskView, error) {
	v, err := s.findTask(ctx, c, id)
	if v == nil && err == nil {
		return nil, noTask(id)
	}
	return v, err
}

// taskIn returns a namespace's task from the state or the archive, or nil.
func (s *server) taskIn(ctx context.Context, namespace string, id fsm.TaskID) (*fsm.TaskView, error) {
	if v, ok := s.host.State.Task(id); ok && namespaceOf(v) == namespace {
		return v, nil
	}
	task, err := archive.Feature.Of(s.host).Find(ctx, namespace, id)
	if task == nil {
		return nil, err
	}
	return task.View(), nil
}
