package fsm

import (
	"strings"
	"testing"
	"time"
)

func TestExpiredPreemptorCountsAsCancelled(t *testing.T) {
	r := newRigAt(t, FeatureLevel)
	victim := r.started(r.wholeNode(true))
	impatient := r.wholeNode(false)
	impatient.QueueTimeout = time.Second
	id := r.submitFor("bob", impatient)
	r.claim(id, victim)
	r.now += 2 * second
	r.ok(CmdTick, nil)
	if state, p := r.task(id).State, findPreemptor(r.s, "", "bob"); state != Expired || p.Cancellations != 1 {
		t.Errorf("the task is %s, and its owner has %+v", state, p)
	}
}

func TestJobCountsTheWarningOfAnEarlierMemoryKill(t *testing.T) {
	r := newRigAt(t, FeatureLevel)
	r.ok(CmdSubmitJob, SubmitJob{Plan: r.planOfSpec(Spec{Command: []string{"true"}, Resume: true, Shape: Shape{RetryLimit: 1}})})
	id := r.advanceJobs()[0].ID
	r.attemptOn(id, AttemptResult{Reason: EndOutOfMemory})
	r.attemptOn(id, AttemptResult{Reason: EndExit})
	if step := r.job(1).Steps[0]; step.Warned != 1 || !strings.Contains(step.FirstWarning, memoryKillWarning) {
		t.Errorf("%+v", step)
	}
}

// A job's task takes its volume when it starts, which changes what another writer waits for.
func TestStartOfAClaimWakesVolumeWaitersInTheSameBatch(t *testing.T) {
	s := newVolumeScene(t)
	victim := s.started(s.wholeNode(true))
	writer := mounting("data", VolumeReadWrite)
	writer.Shape.CPUMillis = 1000
	for range 2 {
		s.ok(CmdSubmitJob, SubmitJob{Plan: s.planOfSpec(writer)})
	}
	queued := s.advanceJobs()
	claimant, waiter := queued[0].ID, queued[1].ID
	s.claim(claimant, victim)
	volumeWaiters.Put(s.s.m, volumeWaiter{waiter, s.data().Key(), VolumeReadWrite, placeAfterWait})
	s.report(victim, 1, "w", AttemptResult{Reason: EndPreempted})
	if holder, waiters := s.data().Holder, volumeWaiters.List(s.s, ""); holder.Task != claimant || len(waiters) != 0 {
		t.Errorf("%s holds the volume, and %+v still wait as before", holder, waiters)
	}
}

func TestDeletedMemoryImageReleasesItsVolumes(t *testing.T) {
	r := newRigAt(t, FeatureLevel)
	pin := VolumePin{Namespace: DefaultNamespace, User: r.putChunk(DefaultNamespace, "a", 1)}
	MemoryVolumes.Put(r.s.m, pin)
	r.ok(CmdSweepBlobs, SweepBlobs{Before: r.now + 1, Delete: []string{pin.key()}})
	if left := MemoryVolumes.List(r.s, ""); len(left) != 0 {
		t.Errorf("%+v is left", left)
	}
}
