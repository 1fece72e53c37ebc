package blobs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/outcome"
)

const (
	logsEvery      = time.Second
	logsRetry      = 10 * time.Second
	logsStall      = 2 * time.Minute // outlasts the wait for a stream to the worker
	LogsWindow     = time.Hour       // how long after a task's end copying is attempted
	logsBatchTasks = 1000
	logsBatchBytes = 64 << 20
)

// logSource groups the tasks whose logs can share a blob.
type logSource struct {
	node      fsm.NodeID
	namespace string
}

// logCopier pulls the logs of finished tasks from their workers. A batch costs one
// blob and one command, and a log that the task's result holds whole costs nothing.
type logCopier struct {
	*Store
	term    <-chan struct{} // ends with the term of the last step
	cursor  uint64
	pending []fsm.TaskID
	retryAt map[logSource]time.Time
}

func (s *Store) logsDuty() leader.Duty {
	c := &logCopier{Store: s, retryAt: map[logSource]time.Time{}}
	return leader.Duty{Name: "copy logs", Step: c.step}
}

func (c *logCopier) step(ctx context.Context) (time.Duration, error) {
	if c.term != ctx.Done() {
		c.term = ctx.Done()
		context.AfterFunc(ctx, func() { c.host.Outcomes.Retain(copyingLogs) })
	}
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(4)
	done := map[fsm.TaskID]bool{}
	var failed []fsm.TaskID // go to the back, so that a damaged log blocks no others
	for source, tasks := range c.batches() {
		group.Go(func() error {
			n, err := c.copy(ctx, source.namespace, tasks)
			mu.Lock()
			defer mu.Unlock()
			for _, task := range tasks[:n] {
				done[task.ID] = true
			}
			if err != nil && ctx.Err() == nil {
				c.host.Log.Warn("could not copy logs, retrying", "node", source.node, "namespace", source.namespace, "error", err)
				c.retryAt[source] = time.Now().Add(logsRetry)
				done[tasks[n].ID], failed = true, append(failed, tasks[n].ID)
			}
			return nil
		})
	}
	err := group.Wait()
	c.pending = slices.DeleteFunc(c.pending, func(id fsm.TaskID) bool { return done[id] })
	c.pending = append(c.pending, failed...)
	if len(c.pending) == 0 {
		c.host.Outcomes.Retain(copyingLogs)
	}
	if len(done) > 0 && len(c.pending) > 0 {
		return logsEvery / 10, err
	}
	return logsEvery, err
}

// batches updates the pending tasks and groups those that can be copied now.
func (c *logCopier) batches() map[logSource][]*fsm.TaskView {
	state := c.host.State
	since := c.host.Leader.Time().Add(-LogsWindow).UnixNano()
	finished, cursor := state.FinishedWithLogs(c.cursor, since)
	c.cursor = cursor
	maps.DeleteFunc(c.retryAt, func(_ logSource, at time.Time) bool { return time.Now().After(at) })
	batches := map[logSource][]*fsm.TaskView{}
	c.pending = slices.DeleteFunc(append(c.pending, finished...), func(id fsm.TaskID) bool {
		task, ok := state.Task(id)
		if !ok || task.FinishedAt <= since || OutputDeleted(state, id, c.host.AgeTime()) {
			return true
		}
		source := logSource{task.Node, fsm.NamespaceName(task.Shape.Namespace)}
		if len(batches[source]) == logsBatchTasks || !c.retryAt[source].IsZero() {
			return false
		}
		node, ok := state.Node(task.Node)
		if files, _ := state.FilesOf(source.namespace, id); !ok || node.Removed || files.Logs != "" {
			return true
		}
		stillWriting := slices.ContainsFunc(state.Superseded(task.Node), func(a fsm.Assignment) bool { return a.Task == id })
		if !node.Lost && !stillWriting {
			batches[source] = append(batches[source], task)
		}
		return false
	})
	return batches
}

var errNoLogs = errors.New("no logs to store")

// copy stores the logs of some tasks as one blob, and returns how many it dealt with.
func (c *logCopier) copy(ctx context.Context, namespace string, tasks []*fsm.TaskView) (done int, err error) {
	if err := c.MakeSpace(ctx, namespace, fsm.Blob{}.Charge()); err != nil {
		return 0, err
	}
	ctx, cancel := stall.Watch(ctx, logsStall)
	defer cancel()
	var rows []fsm.TaskFiles
	var unreachable error
	b, err := c.Put(ctx, namespace, func(w io.Writer) error {
		batch := logBatch{Store: c.Store, w: w, buf: make([]byte, 32<<10)}
		for ; done < len(tasks) && batch.size < logsBatchBytes; done++ {
			task := tasks[done]
			if spans, err := batch.add(ctx, task); err == nil {
				rows = append(rows, fsm.TaskFiles{Namespace: namespace, Task: task.ID, Attempt: task.Attempt, Streams: spans, Earlier: !task.State.Terminal()})
			} else if !errors.Is(err, fs.ErrNotExist) {
				unreachable = err
				break
			}
		}
		if len(rows) == 0 || batch.size == 0 {
			return errNoLogs
		}
		return nil
	})
	if err == nil {
		for i := range rows {
			rows[i].Logs = b.Digest
		}
		err = c.host.Leader.Commit(ctx, fsm.CmdSetTaskFiles, fsm.SetTaskFiles{Put: rows})
	}
	err = stall.Explain(ctx, err)
	c.reportStored(err)
	if err != nil && !errors.Is(err, errNoLogs) {
		return 0, err
	}
	return done, unreachable
}

var copyingLogs = outcome.Define(outcome.Activity{
	Code:    "logs_not_stored",
	Summary: "The leader, {nodes}, cannot store the logs of finished tasks. Each is only on the node that ran its task.",
	Next:    "Fix the cause; the logs are then copied by themselves. Remove no node before that.",
	After:   time.Minute,
})

// reportStored leaves out a lack of space, which is a tenant's quota or a problem of its own.
func (c *logCopier) reportStored(err error) {
	refusal, refused := errors.AsType[*pipeline.Error](err)
	noSpace := refused && refusal.Code == client.CodeStorageFull
	if !noSpace && !errors.Is(err, errNoLogs) {
		c.host.Outcomes.Report(copyingLogs, "", err)
	}
}

type logBatch struct {
	*Store
	w    io.Writer
	buf  []byte
	size int64
}

func (b *logBatch) add(ctx context.Context, task *fsm.TaskView) (spans [2]fsm.LogSpan, err error) {
	var spec fsm.Spec
	if err := fsm.Unmarshal(task.SpecBytes, &spec); err != nil {
		return spans, err
	}
	limit := spec.OutputLimitBytes * int64(task.Shape.Gang.Members())
	for i := range spans {
		size, known := LogSize(task, i == 1)
		if !known {
			size = limit
		}
		if size == 0 {
			continue
		}
		r, err := b.ReadLog(ctx, task, i == 1)
		if err != nil {
			return spans, err
		}
		n, err := io.CopyBuffer(b.w, io.LimitReader(stall.Reader(ctx, r), min(size, limit)), b.buf)
		r.Close()
		spans[i] = fsm.LogSpan{Offset: b.size, Size: n}
		b.size += n
		if err == nil && known && n < size {
			err = fs.ErrNotExist // evicted meanwhile
		}
		if err != nil {
			return spans, err
		}
	}
	return spans, nil
}

// LogSize returns the size of a stream of a finished task's last attempt. The
// result of a cancelled task may be that of an earlier attempt.
func LogSize(task *fsm.TaskView, stderr bool) (size int64, known bool) {
	switch r := task.Result; {
	case r == nil || task.State == fsm.Cancelled || r.Reason == fsm.EndLost:
		return 0, false
	case stderr:
		return r.StderrBytes, true
	}
	return task.Result.StdoutBytes, true
}

// OpenLog reads a stream of a finished task's last attempt without its worker. The
// reader is nil if there is no copy, or with an error if the copy cannot be read.
func (s *Store) OpenLog(ctx context.Context, task *fsm.TaskView, stderr bool, offset int64) (io.Reader, error) {
	if !task.State.Terminal() {
		return nil, nil
	}
	if r := LogInResult(task, stderr, offset); r != nil {
		return r, nil
	}
	files, _ := s.host.State.FilesOf(fsm.NamespaceName(task.Shape.Namespace), task.ID)
	if files.Logs == "" {
		return nil, nil
	}
	span := SpanOf(files.Streams, stderr, offset)
	r, err := s.Open(ctx, files.Namespace, files.Logs, span.Offset)
	if err != nil {
		s.host.Log.Warn("could not read a stored log", "task", task.ID, "error", err)
		return nil, err
	}
	return io.LimitReader(r, span.Size), nil
}

// LogInResult returns a stream if the task's result holds all of it, or else nil.
func LogInResult(task *fsm.TaskView, stderr bool, offset int64) io.Reader {
	// A timeout without output may have been declared without the worker's report.
	if size, known := LogSize(task, stderr); known && (size == 0 || task.Result.LogsInTail()) && (task.Result.Reason != fsm.EndTimeout || len(task.Result.Tail) > 0) {
		return bytes.NewReader(task.Result.Tail[min(offset, size):size])
	}
	return nil
}

// SpanOf returns what follows an offset in a stream.
func SpanOf(streams [2]fsm.LogSpan, stderr bool, offset int64) fsm.LogSpan {
	span := streams[0]
	if stderr {
		span = streams[1]
	}
	offset = min(offset, span.Size)
	return fsm.LogSpan{Offset: span.Offset + offset, Size: span.Size - offset}
}
