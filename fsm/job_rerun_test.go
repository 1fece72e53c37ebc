package fsm

import (
	"bytes"
	"testing"
)

func TestRetryOfAJobTakesNewSpecs(t *testing.T) {
	r := newRigAt(t, FeatureLevel)
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 1))})
	r.runTask(r.advanceJobs()[0].ID, 1)
	r.advanceJobs()
	fixed := r.planOfSpec(Spec{Command: []string{"corrected"}}).Steps[0].Spec
	r.ok(CmdRetryJobWith, RetryJobWith{1, [][]byte{fixed}})
	if queued := r.advanceJobs(); len(queued) != 1 || !bytes.Contains(queued[0].SpecBytes, []byte("corrected")) {
		t.Errorf("queued: %+v", queued)
	}
}
