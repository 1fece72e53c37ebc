package fsm

import (
	"fmt"
	"testing"
)

func resultsOf(first, count, outputBytes int) (results []CommandResult) {
	for i := range count {
		results = append(results, CommandResult{Process: fmt.Sprint("p", first+i), ExitCode: 3, Output: make([]byte, outputBytes)})
	}
	return results
}

func TestProcessResultsOutlastRestartsButNotTheirWorkspace(t *testing.T) {
	r := newLatestRig(t, Limits{})
	const key = DefaultNamespace + "/dev"
	kept := func(r *rig) []CommandResult {
		row, _ := ProcessResults.Get(r.s, key)
		return row.Results
	}
	stopWith := func(replaces TaskID, results []CommandResult) TaskID {
		task := r.ok(CmdStartWorkspace, r.startCommand("user:alice", replaces)).First
		record := RecordResults{By: WorkspaceAttempt{key, task, 1}, Results: results}
		if res := r.do(CmdRecordResults, record); res.Code != CodeConflict {
			t.Fatalf("an attempt that does not run got %+v", res)
		}
		r.assign(task, 1, "n1")
		r.ok(CmdRecordResults, record)
		r.ok(CmdRecordResults, record) // a retry
		r.report(task, 1, "n1", AttemptResult{Reason: EndExit})
		return task
	}
	first := stopWith(0, resultsOf(1, 10, 1))
	second := stopWith(first, resultsOf(11, 10, 1))
	restored := newLatestRig(t, Limits{})
	restored.mustRestore(r)
	for _, got := range [][]CommandResult{kept(r), kept(restored)} {
		if len(got) != MaxProcessResults || got[0].Process != "p5" || got[0].Task != first || got[15].Process != "p20" {
			t.Fatalf("after two stops: %+v", got)
		}
	}
	r.ok(CmdTransferWorkspace, TransferWorkspace{Key: key, Task: second, From: "user:alice", To: "user:alice", DropGrants: true})
	if got := kept(r); got != nil {
		t.Errorf("without the grants, it has %+v", got)
	}
	stopWith(second, resultsOf(21, 1, 1))
	r.ok(CmdDeleteWorkspace, DeleteWorkspace{Namespace: DefaultNamespace, Name: "dev"})
	if n := ProcessResults.Len(r.s); n != 0 {
		t.Errorf("%d rows are left", n)
	}
	replay(t, r, 4)
	r.record("process_results")
}

// guards P10
func TestProcessResultsAreBounded(t *testing.T) {
	for _, results := range [][]CommandResult{nil, resultsOf(1, MaxProcessResults+1, 0), resultsOf(1, 1, MaxTailBytes+1), {{}}} {
		if (&RecordResults{Results: results}).validate() == nil {
			t.Errorf("%d results were accepted", len(results))
		}
	}
	r := newLatestRig(t, Limits{})
	full := resultsOf(1, MaxProcessResults, MaxTailBytes)
	const fitting = maxNamespaceResultBytes / (MaxProcessResults * MaxTailBytes)
	for i := range fitting {
		for _, namespace := range []string{DefaultNamespace, "other"} {
			ProcessResults.Put(r.s.m, WorkspaceResults{Namespace: namespace, Name: fmt.Sprint("w", i), Results: full, At: int64(i)})
		}
	}
	task := r.ok(CmdStartWorkspace, r.startCommand("user:alice", 0)).First
	r.assign(task, 1, "n1")
	r.ok(CmdRecordResults, RecordResults{By: WorkspaceAttempt{DefaultNamespace + "/dev", task, 1}, Results: full})
	for key, hasOutput := range map[string]bool{"default/dev": true, "default/w0": false, "default/w1": true, "other/w0": true} {
		row, _ := ProcessResults.Get(r.s, key)
		got := row.Results[0]
		if (len(got.Output) > 0) != hasOutput || got.Truncated == hasOutput || got.ExitCode != 3 {
			t.Errorf("%s has %d bytes, the exit code %d, and truncated is %t", key, len(got.Output), got.ExitCode, got.Truncated)
		}
	}
}
