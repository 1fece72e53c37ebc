package fsm

import "testing"

func TestCommandResultOutlastsItsTaskButNotItsWorkspace(t *testing.T) {
	r := newLatestRig(t, Limits{})
	const key = DefaultNamespace + "/dev"
	kept := func() *CommandResult {
		w, _ := r.s.Workspace(key)
		return w.State.Command
	}
	first := r.ok(CmdStartWorkspace, r.startCommand("user:alice", 0)).First
	record := RecordCommand{By: WorkspaceAttempt{key, first, 1}, Result: CommandResult{Process: "p1", ExitCode: 3, Output: []byte("out")}}
	if res := r.do(CmdRecordCommand, record); res.Code != CodeConflict || kept() != nil {
		t.Fatalf("an attempt that does not run got %+v", res)
	}
	r.assign(first, 1, "n1")
	r.ok(CmdRecordCommand, record)
	record.Result.Process = "p2"
	r.ok(CmdRecordCommand, record)
	record.Result.Output = make([]byte, MaxCommandOutputBytes+1)
	if record.validate() == nil {
		t.Error("the output has no bound")
	}
	r.report(first, 1, "n1", AttemptResult{Reason: EndExit})
	r.ok(CmdStartWorkspace, r.startCommand("user:alice", first))
	if got := kept(); got == nil || got.Process != "p1" || got.Task != first || got.ExitCode != 3 {
		t.Fatalf("after a restart: %+v", got)
	}
	r.ok(CmdDeleteWorkspace, DeleteWorkspace{Namespace: DefaultNamespace, Name: "dev"})
	r.ok(CmdStartWorkspace, r.startCommand("user:bob", 0))
	if got := kept(); got != nil {
		t.Errorf("a namesake has %+v", got)
	}
	replay(t, r, 4)
}
