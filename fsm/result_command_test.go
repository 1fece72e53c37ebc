package fsm

import "testing"

// commandRig has the workspace dev, whose command p runs on n1.
type commandRig struct {
	*rig
	first TaskID
	by    WorkspaceAttempt
}

func newCommandRig(t *testing.T, limits Limits) *commandRig {
	r := &commandRig{rig: newLatestRig(t, limits)}
	r.open(false)
	r.first = r.by.Task
	r.ok(CmdStartCommand, StartCommand{By: r.by, Process: "p"})
	return r
}

func (r *commandRig) open(restores bool) {
	start := r.startCommand("user:alice", r.by.Task)
	start.Create.Task.Spec, _ = Marshal(Spec{Workspace: "dev", Durable: true, OneCommand: true})
	old, _ := r.s.Workspace(devKey)
	start.Memory = old.ResumableImage()
	r.by = WorkspaceAttempt{devKey, r.ok(CmdStartWorkspace, start).First, 1}
	r.assign(r.by.Task, 1, "n1")
	r.ok(CmdOpenWorkspace, OpenWorkspace{By: r.by, Copy: "c1", Restores: restores})
}

func (r *commandRig) end(reason EndReason) {
	r.report(r.by.Task, 1, "n1", AttemptResult{Reason: reason})
}

func (r *commandRig) pause(reason EndReason) {
	r.ok(CmdRecordWorkspaceSave, RecordWorkspaceSave{
		By: r.by, Final: true, Blob: r.putChunk(DefaultNamespace, "c", minContentBytes-1), Memory: r.putChunk(DefaultNamespace, "b", minContentBytes),
	})
	r.end(reason)
}

func (r *commandRig) exit(code int32) {
	r.ok(CmdRecordCommand, RecordCommand{By: r.by, Result: CommandResult{Process: "p", Reason: "exit", ExitCode: code}})
}

func (r *commandRig) remove() {
	r.ok(CmdDeleteWorkspace, DeleteWorkspace{Namespace: DefaultNamespace, Name: "dev"})
}

func (r *commandRig) row() TaskCommand {
	c, _ := TaskCommands.Get(r.s, r.first.String())
	return c
}

func TestWhatEndsACommandRecord(t *testing.T) {
	for name, c := range map[string]struct {
		events func(*commandRig)
		state  TaskState
		reason string
	}{
		"success and deletion":  {func(r *commandRig) { r.exit(0); r.remove() }, Succeeded, "exit"},
		"success and a loss":    {func(r *commandRig) { r.exit(0); r.end(EndLost) }, Succeeded, "exit"},
		"failure and restart":   {func(r *commandRig) { r.exit(3); r.end(EndExit); r.open(false); r.exit(0) }, Failed, "exit"},
		"deletion":              {(*commandRig).remove, Cancelled, "cancelled"},
		"cancellation":          {func(r *commandRig) { r.ok(CmdCancel, Cancel{Tasks: []TaskID{r.first}}) }, Cancelled, "cancelled"},
		"a lost node":           {func(r *commandRig) { r.end(EndLost) }, Failed, "lost"},
		"a second command":      {func(r *commandRig) { r.end(EndExit); r.open(false); r.exit(0) }, Failed, "lost"},
		"a pause":               {func(r *commandRig) { r.pause(EndExit) }, Running, ""},
		"a move":                {func(r *commandRig) { r.pause(EndShutdown) }, Running, ""},
		"deletion in a pause":   {func(r *commandRig) { r.pause(EndExit); r.remove() }, Cancelled, "cancelled"},
		"success after a pause": {func(r *commandRig) { r.pause(EndExit); r.open(true); r.exit(0) }, Succeeded, "exit"},
		"a start from files":    {func(r *commandRig) { r.pause(EndExit); r.open(false) }, Failed, "lost"},
		"a failed restore": {func(r *commandRig) {
			r.pause(EndExit)
			r.open(true)
			r.ok(CmdFailWorkspaceRestore, FailWorkspaceRestore{By: r.by, Error: "damaged"})
		}, Failed, "lost"},
		"incomplete work": {func(r *commandRig) {
			r.ok(CmdRecordCommand, RecordCommand{By: r.by, Result: CommandResult{Process: "p", Reason: "exit"}, Incomplete: true})
		}, Failed, "exit"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newCommandRig(t, Limits{})
			c.events(r)
			if got := r.row(); got.State != c.state || got.Result.Reason != c.reason || got.Result.Process != "p" {
				t.Errorf("got %+v", got)
			}
			for _, states := range [][]TaskState{nil, {c.state}} {
				if list := r.s.List(Filter{ByCommand: true, States: states}); len(list) != 1 || list[0].ID != r.first {
					t.Errorf("the states %v list %d tasks", states, len(list))
				}
			}
			replay(t, r.rig, 4)
		})
	}
}

func TestCommandStartsAfterItsWorkspaceHasStopped(t *testing.T) {
	r := &commandRig{rig: newLatestRig(t, Limits{})}
	r.open(false)
	r.first = r.by.Task
	r.end(EndExit)
	if got := r.row(); got.State != Failed {
		t.Errorf("without a command: %+v", got)
	}
	r.open(false)
	r.ok(CmdStartCommand, StartCommand{By: r.by, Process: "p"})
	r.exit(0)
	r.remove()
	if got := r.row(); got.State != Succeeded {
		t.Errorf("got %+v", got)
	}
	r.record("task_commands")
}

func TestCommandRecordGoesWithItsTask(t *testing.T) {
	r := newCommandRig(t, Limits{})
	r.ok(CmdRecordCommand, RecordCommand{By: r.by, Result: CommandResult{Process: "p", Output: make([]byte, MaxCommandOutputBytes)}})
	r.remove()
	r.end(EndCancelled)
	restored := newLatestRig(t, Limits{})
	restored.mustRestore(r.rig)
	if got, _ := TaskCommands.Get(restored.s, r.first.String()); got.State != Succeeded || len(got.Result.Output) != MaxTailBytes || !got.Result.Truncated {
		t.Errorf("a restored record is %v, with %d bytes", got.State, len(got.Result.Output))
	}
	r.ok(CmdArchiveTasks, ArchiveTasks{Discard: []TaskID{r.first}})
	if n := TaskCommands.Len(r.s); n != 0 {
		t.Errorf("%d rows are left", n)
	}
}
