package blobs

import (
	"context"
	"errors"
	"io"

	"holdfast/fsm"
)

// This file stores the logs of a worker that is about to leave for good.

// UnstoredResults returns the finished tasks whose logs are only on a node, and are still to be copied.
func (s *Store) UnstoredResults(node fsm.NodeID) (tasks []*fsm.TaskView) {
	state := s.host.State
	finished, _ := state.FinishedWithLogs(0, s.host.Leader.Time().Add(-LogsWindow).UnixNano())
	for _, id := range finished {
		task, ok := state.Task(id)
		if !ok || task.Node != node || OutputDeleted(state, id, s.host.AgeTime()) {
			continue
		}
		if files, _ := state.FilesOf(fsm.NamespaceName(task.Shape.Namespace), id); files.Logs == "" {
			tasks = append(tasks, task)
		}
	}
	return tasks
}

// unstoredAttempts returns a node's attempts that did not end their tasks, and may have a log.
func (s *Store) unstoredAttempts(node fsm.NodeID) (tasks []*fsm.TaskView) {
	state := s.host.State
	since := s.host.Leader.Time().Add(-LogsWindow).UnixNano()
	for _, a := range state.EarlierAttemptsOn(node) {
		task, ok := state.Task(a.Task)
		if !ok || task.State.Terminal() && task.FinishedAt <= since || OutputDeleted(state, a.Task, s.host.AgeTime()) {
			continue
		}
		if _, stored := fsm.EarlierLog(state, task, a.Attempt); stored {
			continue
		}
		tasks = append(tasks, queuedAfter(task, a.Attempt))
	}
	return tasks
}

// queuedAfter returns a task as it was after one of its earlier attempts.
func queuedAfter(task *fsm.TaskView, attempt uint32) *fsm.TaskView {
	then := *task
	then.State = fsm.Queued
	then.Attempt = attempt
	then.Result = nil // it may be another attempt's
	return &then
}

// StoreLogsOf copies the logs that only a worker has, those of earlier attempts too. It runs on the leader.
func (s *Store) StoreLogsOf(ctx context.Context, node fsm.NodeID) error {
	byNamespace := map[string][]*fsm.TaskView{}
	for _, task := range append(s.UnstoredResults(node), s.unstoredAttempts(node)...) {
		namespace := fsm.NamespaceName(task.Shape.Namespace)
		byNamespace[namespace] = append(byNamespace[namespace], task)
	}
	var errs []error // one namespace's full quota must not cost another its logs
	for namespace, tasks := range byNamespace {
		errs = append(errs, s.storeLogs(ctx, namespace, tasks))
	}
	return errors.Join(errs...)
}

func (s *Store) storeLogs(ctx context.Context, namespace string, tasks []*fsm.TaskView) error {
	copier := logCopier{Store: s}
	for len(tasks) > 0 {
		done, err := copier.copy(ctx, namespace, tasks[:min(len(tasks), logsBatchTasks)])
		if err != nil {
			return err
		}
		tasks = tasks[done:]
	}
	return nil
}

// OpenEarlierLog is OpenLog for an attempt that did not end its task.
func (s *Store) OpenEarlierLog(ctx context.Context, task *fsm.TaskView, attempt uint32, stderr bool, offset int64) (io.Reader, error) {
	files, stored := fsm.EarlierLog(s.host.State, task, attempt)
	if !stored {
		return nil, nil
	}
	return s.OpenStoredLog(ctx, files, stderr, offset)
}

// OpenStoredLog reads a stream from the blob that a row names.
func (s *Store) OpenStoredLog(ctx context.Context, files fsm.TaskFiles, stderr bool, offset int64) (io.Reader, error) {
	span := SpanOf(files.Streams, stderr, offset)
	r, err := s.Open(ctx, files.Namespace, files.Logs, span.Offset)
	if err != nil {
		return nil, err
	}
	return io.LimitReader(r, span.Size), nil
}
