package fsm

import "testing"

// storeOutputsOf stores a chunk as the outputs of a task's latest attempt, and returns its digest.
func (r *rig) storeOutputsOf(id TaskID, letter string) string {
	r.t.Helper()
	files := TaskFiles{Namespace: DefaultNamespace, Task: id, Attempt: r.task(id).Attempt, Outputs: r.putChunk(DefaultNamespace, letter, 1)}
	r.ok(CmdSetTaskFiles, SetTaskFiles{Put: []TaskFiles{files}})
	return files.Outputs
}

// inSecondAttempt returns a running task whose first attempt has stored outputs.
func (r *rig) inSecondAttempt(resume bool) (id TaskID, outputs string) {
	r.t.Helper()
	id = r.submitWhole(Spec{Resume: resume, Shape: Shape{Preemptible: true}})
	r.assign(id, 1, "w")
	outputs = r.storeOutputsOf(id, "a")
	r.report(id, 1, "w", AttemptResult{Reason: EndPreempted})
	r.assign(id, 2, "w")
	return id, outputs
}

func TestCheckpointOutlivesALastAttemptThatStoresNothing(t *testing.T) {
	type step func(*rig, TaskID)
	report := func(reason EndReason, code int32) step {
		return func(r *rig, id TaskID) { r.report(id, 2, "w", AttemptResult{Reason: reason, ExitCode: code}) }
	}
	cancel := func(r *rig, id TaskID) { r.ok(CmdCancel, Cancel{[]TaskID{id}}) }
	copyLog := func(r *rig, id TaskID) {
		log := TaskFiles{Namespace: DefaultNamespace, Task: id, Attempt: 2, Logs: r.putChunk(DefaultNamespace, "b", 1)}
		r.ok(CmdSetTaskFiles, SetTaskFiles{Put: []TaskFiles{log}})
	}
	for name, c := range map[string]struct {
		steps []step
		kept  bool
	}{
		"failed":                    {[]step{report(EndExit, 1)}, true},
		"failed, with a log":        {[]step{report(EndExit, 1), copyLog}, true},
		"cancelled after a loss":    {[]step{report(EndLost, 0), cancel}, true},
		"cancelled while running":   {[]step{cancel, report(EndCancelled, 0)}, true},
		"log copied while stopping": {[]step{cancel, copyLog, report(EndCancelled, 0)}, true},
		"still stopping":            {[]step{cancel}, false},
		"succeeded":                 {[]step{report(EndExit, 0), copyLog}, false},
	} {
		for _, level := range []uint32{lastCheckpointLevel - 1, lastCheckpointLevel} {
			for _, resume := range []bool{false, true} {
				r := newRigAt(t, level)
				id, checkpoint := r.inSecondAttempt(resume)
				for _, do := range c.steps {
					do(r, id)
				}
				files, _ := r.s.FilesOf(DefaultNamespace, id)
				want := c.kept && resume && level == lastCheckpointLevel
				if kept := files.Outputs == checkpoint; kept != want {
					t.Errorf("%s, level %d, resume %v: the outputs are %q", name, level, resume, files.Outputs)
				}
			}
		}
	}
}

func TestCancelledAttemptReplacesTheCheckpoint(t *testing.T) {
	r := newRigAt(t, lastCheckpointLevel)
	id, _ := r.inSecondAttempt(true)
	r.ok(CmdCancel, Cancel{[]TaskID{id}})
	newer := r.storeOutputsOf(id, "b")
	r.report(id, 2, "w", AttemptResult{Reason: EndCancelled})
	if files, _ := r.s.FilesOf(DefaultNamespace, id); files.Outputs != newer {
		t.Errorf("%+v", files)
	}
}
