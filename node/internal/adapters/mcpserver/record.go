package mcpserver

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/security/owners"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/work/workspace"
)

// This file reads the record of a command that run_command has run in a workspace.

// recordWait outlasts an election between a command's end and its record.
const recordWait = 5 * time.Second

var recordPace = poll.Pace{Min: 2 * time.Millisecond, Max: 100 * time.Millisecond}

// storedTask is a task of the caller's namespace. Nobody has checked what the caller may see of it.
type storedTask struct {
	*fsm.TaskView // nil if there is no such task
	command       fsm.TaskCommand
}

// findTask looks in this server's state, and then in the archive.
func (c *call) findTask(ctx context.Context, id fsm.TaskID) (storedTask, error) {
	namespace := requestOf(ctx).Caller.Namespace
	command, _ := fsm.TaskCommands.Get(c.host.State, id.String())
	view, kept := c.host.State.Task(id)
	if kept && fsm.NamespaceName(view.Shape.Namespace) == namespace {
		return storedTask{view, command}, nil
	}
	if _, state := fsm.FindArchived(c.host.State, id); state == 0 {
		return storedTask{}, nil
	}
	record, err := archive.Feature.Of(c.host).Find(ctx, namespace, id)
	if record == nil {
		return storedTask{}, err
	}
	return storedTask{record.View(), record.Command}, nil
}

// commandRecord is what the caller may see of a fsm.TaskCommand. It is zero if there is none.
type commandRecord struct {
	fsm.TaskCommand
	workspace pipeline.Resource
	readable  bool // it has its process, message and output
}

func (r commandRecord) exists() bool { return r.Task != 0 }

// findCommand takes any task of a command's workspace.
func (c *call) findCommand(ctx context.Context, task string) (commandRecord, error) {
	id, _ := fsm.ParseTaskID(task) // the API reports an invalid one
	t, err := c.findTask(ctx, id)
	if t.command.First != 0 {
		t, err = c.findTask(ctx, t.command.First)
	}
	if t.command.Task == 0 {
		return commandRecord{}, err
	}
	var spec fsm.Spec
	_ = fsm.Unmarshal(t.SpecBytes, &spec) // a newer release may have added a field
	caller := requestOf(ctx).Caller
	resource := pipeline.Resource{Kind: "workspace", Name: spec.Workspace, Namespace: caller.Namespace, Owner: t.Owner}
	if w, _ := c.host.State.Workspace(caller.Namespace + "/" + spec.Workspace); w.State.CommandTask == t.ID {
		resource = workspace.Resource(w.Workspace)                     // it may have a new owner
		t.command.Result = *cmp.Or(w.State.Command, &t.command.Result) // the same, with more of the output
	}
	r := commandRecord{t.command, resource, c.mayReadOutput(ctx, resource, t.ID, t.SpecBytes)}
	if !r.readable {
		r.Result = fsm.CommandResult{ExitCode: r.Result.ExitCode, Reason: r.Result.Reason}
	}
	return r, nil
}

// mayReadOutput reports whether the caller may have the output that the state keeps of the commands in a workspace's task.
func (c *call) mayReadOutput(ctx context.Context, w pipeline.Resource, id fsm.TaskID, spec []byte) bool {
	caller := requestOf(ctx).Caller
	task := &fsm.TaskView{ID: id, Owner: w.Owner, SpecBytes: spec, Shape: &fsm.Shape{Namespace: fsm.ShapeNamespace(caller.Namespace)}}
	return c.host.Pipeline.Check(caller, "attach-process", w) == nil && owners.WhyOutputIsWithheld(c.host, caller, task) == ""
}

// mayReadResults is mayReadOutput for the latest task of a workspace that exists.
func (c *call) mayReadResults(ctx context.Context, name string) bool {
	w, exists := c.host.State.Workspace(requestOf(ctx).Caller.Namespace + "/" + name)
	return exists && c.mayReadOutput(ctx, workspace.Resource(w.Workspace), w.Task, w.State.Spec)
}

// noteRead audits that the caller gets a command's output, unless it is the caller's own.
func (c *call) noteRead(ctx context.Context, command commandRecord) {
	c.host.Pipeline.NoteRead(requestOf(ctx).Caller, "attach-process", command.workspace)
}

// commandTask returns a task for findCommand, also of a workspace that was deleted recently.
func (c *call) commandTask(ctx context.Context, workspace string) string {
	key := requestOf(ctx).Caller.Namespace + "/" + workspace
	if w, exists := c.host.State.Workspace(key); exists {
		return w.State.CommandTask.String()
	}
	end, _ := fsm.WorkspaceEnds.Get(c.host.State, key)
	return end.Task.String()
}

// awaitCommand is findCommand that first waits, up to a timeout, until the command is past Queued or Running.
func (c *call) awaitCommand(ctx context.Context, task string, past fsm.TaskState, timeout time.Duration) (commandRecord, error) {
	for began := time.Now(); ; {
		r, err := c.findCommand(ctx, task)
		if !r.exists() || r.State > past || time.Since(began) >= timeout {
			return r, err
		}
		if err := recordPace.Sleep(ctx, time.Since(began)); err != nil {
			return r, err
		}
	}
}

// setCommand gives a report the state and result of a record.
func (r *taskReport) setCommand(command commandRecord) {
	r.State, r.Reason = command.State.String(), command.Result.Reason
	r.ExitCode = command.exitCode()
	r.Message = toolTerms.Replace(command.Result.Message)
}

func (r commandRecord) exitCode() *int {
	if r.State != fsm.Succeeded && r.State != fsm.Failed {
		return nil
	}
	return new(int(r.Result.ExitCode))
}

// reportCommand describes a task by its command. It is not ok for a task that stands for none.
func (c *call) reportCommand(ctx context.Context, t *client.Task) (r taskReport, ok bool, _ error) {
	if t.Workspace == "" {
		return r, false, nil
	}
	command, err := c.findCommand(ctx, t.ID)
	if !command.exists() {
		r, ok = c.reportUnrecorded(ctx, t)
		return r, ok, err
	}
	r.TaskID, r.Name = t.ID, t.Name
	r.setCommand(command)
	output := keptOutput(&command.Result)
	r.Stdout, r.Truncated = string(output.data), output.truncated
	r.Hints = commandHints(execResult(&command.Result), nil)
	if r.Stdout != "" {
		c.noteRead(ctx, command)
		r.hint("Its stdout is the end of its output, and includes its stderr.")
	}
	w, _ := c.host.State.Workspace(requestOf(ctx).Caller.Namespace + "/" + t.Workspace)
	if w.State.CommandTask != command.Task {
		return r, true, nil
	}
	r.Workspace, r.Process = t.Workspace, command.Result.Process
	switch {
	case command.Pending() && w.Ended() && !w.Suspended():
		r.hint("The command is paused, because its workspace was stopped. workspace_get_process without wait_seconds resumes it.")
	case command.Pending():
		r.Message = t.Waiting
		r.hint("The command continues. Call get_task with wait_seconds for its result.")
	case t.Waiting != "":
		r.hint("Its workspace waits to start again: %s.", t.Waiting)
	case !w.Ended():
		r.hint(holdsQuota)
	}
	return r, true, nil
}

// recordedProcess describes a process by its record, if it is a command that ends within a timeout.
func (c *call) recordedProcess(ctx context.Context, a processArgs, timeout time.Duration) (processReport, bool) {
	task := c.commandTask(ctx, a.Workspace)
	command, _ := c.findCommand(ctx, task) // without the archive, the workspace still has the result
	if !command.readable || command.Result.Process != a.Process {
		return processReport{}, false
	}
	command, _ = c.awaitCommand(ctx, task, fsm.Running, timeout)
	if !command.State.Terminal() {
		return processReport{}, false
	}
	c.noteRead(ctx, command)
	result := execResult(&command.Result)
	interrupted := command.State == fsm.Cancelled || result.Reason == "lost"
	c.failed = interrupted || failedByStop(result) || command.State == fsm.Failed && result.ExitCode == 0
	r := describeProcess(a.Process, result, keptOutput(&command.Result))
	r.ExitCode = command.exitCode()
	return r, true
}

// cancelCommand ends a command that has outlived the task t, as it can on gVisor.
func (c *call) cancelCommand(ctx context.Context, t *client.Task) error {
	if err := c.host.Barrier(ctx); err != nil {
		return &problem.From(err).Problem
	}
	command, err := c.findCommand(ctx, t.ID)
	if !command.Pending() {
		return err
	}
	// Only a running sandbox can be ended for good. Otherwise its next start would resume the command.
	if _, err := c.Processes(ctx, t.Workspace); err != nil {
		return fmt.Errorf("the command is paused, and could not be resumed to end it; workspace_delete discards it: %w", err)
	}
	w, _ := c.host.State.Workspace(requestOf(ctx).Caller.Namespace + "/" + t.Workspace)
	if _, err := c.Cancel(ctx, w.Task.String()); err != nil && !client.IsConflict(err) {
		return err
	}
	_, err = c.awaitCommand(ctx, t.ID, fsm.Running, recordWait)
	return err
}

// readCommandOutput is readOutput for the streams of a record.
func (c *call) readCommandOutput(a outputArgs, command commandRecord) (page, error) {
	if command.Pending() {
		return page{Notice: "this command runs in a workspace: get_task names it; workspace_get_process has its output so far"}, nil
	}
	if a.Stream == "stderr" {
		return page{Notice: "this command's stderr is part of its stdout"}, nil
	}
	output := keptBytes(&command.Result)
	p, err := c.readPage(a.pageArgs, bytes.NewReader(output[min(a.Offset, int64(len(output))):]))
	if command.Result.Truncated {
		p.Notice = "only the end of this command's output was kept"
	}
	return p, err
}
