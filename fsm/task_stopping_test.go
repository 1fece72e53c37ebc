package fsm

import (
	"bytes"
	"slices"
	"testing"
	"time"
)

func (r *rig) wantUsage(namespace string, want NamespaceUsage) {
	r.t.Helper()
	var stored bytes.Buffer
	snapshot := r.s.Snapshot()
	defer snapshot.Release()
	restarted := New(Limits{})
	if _, err := snapshot.WriteTo(&stored); err != nil {
		r.t.Fatal(err)
	}
	if err := restarted.Restore(&stored); err != nil {
		r.t.Fatal(err)
	}
	if got, again := r.s.NamespaceUsage(namespace), restarted.NamespaceUsage(namespace); got != want || again != want {
		r.t.Fatalf("the usage is %+v, and %+v after a restart; want %+v", got, again, want)
	}
}

// guards P10
func TestStoppingAttemptCountsAgainstItsQuota(t *testing.T) {
	cancel := func(r *rig, id TaskID) { r.ok(CmdCancel, Cancel{Tasks: []TaskID{id}}) }
	timeOut := func(r *rig, _ TaskID) {
		r.now += int64(2*time.Minute + RunTimeoutGrace + RunTimerSlack)
		r.ok(CmdTick, nil)
	}
	report := func(r *rig, id TaskID) { r.report(id, 1, "w", AttemptResult{Reason: EndCancelled}) }
	lose := func(r *rig, _ TaskID) { r.ok(CmdExpireWorker, ExpireWorker{Node: "w", Incarnation: 1}) }
	for _, steps := range [][2]func(*rig, TaskID){{cancel, report}, {cancel, lose}, {timeOut, report}} {
		r := newJobRig(t, Limits{})
		r.ok(CmdPutNamespace, PutNamespace{Name: "ml", Quota: Quota{CPUMillis: 500}})
		shape := Shape{Namespace: "ml", CPUMillis: 500, MemoryBytes: 1 << 20, RunTimeout: time.Minute}
		first, next := r.submit(shape), r.submit(shape)
		r.assign(first, 1, "w")
		steps[0](r, first)
		r.wantUsage("ml", NamespaceUsage{Queued: 1, Stopping: 1, CPUMillis: 500, MemoryBytes: 1 << 20})
		if r.assign(next, 1, "n1") || len(r.s.PlanView(1, 1).Classes) > 0 {
			t.Fatal("a task may start beside the one that is stopping")
		}
		steps[1](r, first)
		r.wantUsage("ml", NamespaceUsage{Queued: 1})
		if !r.assign(next, 1, "n1") {
			t.Fatal("the quota stays taken")
		}
	}
}

func TestCancelledBatchKeepsItsReservationUntilAllHaveStopped(t *testing.T) {
	r := newJobRig(t, Limits{})
	step := r.step("a", 3)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{CPUMillis: 500, BatchSize: 3}})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	r.assign(1, 1, "w")
	r.ok(CmdCancelJob, JobRef{1})
	r.report(2, 1, "w", AttemptResult{Reason: EndCancelled})
	r.report(3, 1, "w", AttemptResult{Reason: EndCancelled})
	r.wantUsage(DefaultNamespace, NamespaceUsage{Stopping: 1, CPUMillis: 500})
	if n, _ := r.s.Node("w"); n.UsedCPUMillis != 500 {
		t.Errorf("the node has %d CPU millis in use", n.UsedCPUMillis)
	}
	r.report(1, 1, "w", AttemptResult{Reason: EndCancelled})
	r.wantUsage(DefaultNamespace, NamespaceUsage{})
}

func TestGracePeriodIsInTheLedger(t *testing.T) {
	r := newJobRig(t, Limits{})
	id := r.submit(Shape{CPUMillis: 1000})
	r.assign(id, 1, "w")
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{id}})
	r.now += 60 * second
	r.report(id, 1, "w", AttemptResult{Reason: EndCancelled})
	if sum := r.consumed(DayOf(epoch), DayOf(r.now)); sum.Attempts != 1 || sum.Millis != 60_000 {
		t.Errorf("%+v", sum)
	}
}

func TestGracePeriodCanBeCutShort(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdPutNamespace, PutNamespace{Name: "ml"})
	named, ofNamespace, running := r.submit(Shape{}), r.submit(Shape{Namespace: "ml"}), r.submit(Shape{})
	for _, id := range []TaskID{named, ofNamespace, running} {
		r.assign(id, 1, "w")
	}
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{named, ofNamespace}})
	wantKilled := func(id TaskID, command []byte) {
		t.Helper()
		if r.s.Killed("w", id) {
			t.Fatalf("task %s was killed early", id)
		}
		revoked := slices.DeleteFunc(r.batch(command).Changes, func(c Change) bool { return c.Kind != ChangeRevoked })
		if len(revoked) != 1 || revoked[0].Task != id || !r.s.Killed("w", id) {
			t.Fatalf("want task %s killed, got %+v", id, revoked)
		}
	}
	wantKilled(named, cmd(t, CmdKillStopping, RequestID{}, KillStopping{Tasks: []TaskID{running, named}}))
	wantKilled(ofNamespace, cmd(t, CmdDeleteNamespace, RequestID{}, DeleteNamespace{Name: "ml"}))

	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 1))})
	ofJob := running + 1
	r.assign(ofJob, 1, "w")
	r.ok(CmdCancelJob, JobRef{1})
	wantKilled(ofJob, cmd(t, CmdDeleteJob, RequestID{}, JobRef{1}))
}

func TestStoppingIsNotChargedBelowItsLevel(t *testing.T) {
	r := newRig(t, Limits{})
	r.node("w", func(n *Node) { n.FeatureLevel = StoppingLevel - 1 })
	r.ok(CmdSetFeatureLevel, SetFeatureLevel{StoppingLevel - 1})
	id := r.submit(Shape{CPUMillis: 500})
	r.assign(id, 1, "w")
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{id}})
	r.wantUsage(DefaultNamespace, NamespaceUsage{})
}
