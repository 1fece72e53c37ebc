package fsm

import (
	"bytes"
	"cmp"
	"maps"
	"testing"
	"time"
)

// postponeOnce postpones a task's attempt on n1, and lets time pass until the task is due.
func (r *rig) postponeOnce(id TaskID, attempt uint32) {
	r.t.Helper()
	r.ok(CmdPostponeAttempt, PostponeAttempt{Task: id, Attempt: attempt, Message: "no registry", Code: "registry", Subject: "app:1"})
	r.report(id, attempt, "n1", AttemptResult{Reason: EndCancelled})
	r.now = max(r.now, r.task(id).RetryAt)
	r.ok(CmdTick, nil)
}

func TestPostponedAttemptsAreNeitherFailedNorLost(t *testing.T) {
	r := newLatestRig(t, Limits{})
	id := r.startAttempt(Shape{CPUMillis: 100, MemoryBytes: 1 << 20, OnLost: OnLostFail})
	const attempts = MaxLostAttempts + 1
	for attempt := uint32(1); attempt <= attempts; attempt++ {
		before := r.now
		r.postponeOnce(id, attempt)
		v := r.task(id)
		pause := time.Duration(r.now - before)
		if v.State != Queued || v.Lost+v.Failures > 0 || v.Postponed() != "no registry" || pause < firstPostponement || pause > lastPostponement {
			t.Fatalf("attempt %d, after %v: %+v", attempt, pause, v)
		}
		if !r.assign(id, attempt+1, "n1") {
			t.Fatalf("attempt %d was not assigned", attempt+1)
		}
	}
	r.ok(CmdPostponeAttempt, PostponeAttempt{Task: id, Attempt: attempts, Message: "late"})
	if !r.report(id, attempts+1, "n1", AttemptResult{Reason: EndExit}) || r.task(id).State != Succeeded {
		t.Errorf("at the end: %+v", r.task(id))
	}
}

func TestPostponedTaskExpiresAtItsQueueTimeout(t *testing.T) {
	r := newLatestRig(t, Limits{})
	began := r.now
	id := r.startAttempt(Shape{CPUMillis: 100, MemoryBytes: 1 << 20, QueueTimeout: 100 * time.Second})
	for attempt := uint32(1); attempt < 20; attempt++ {
		r.now += int64(time.Second) // the attempt's own time
		r.postponeOnce(id, attempt)
		if !r.assign(id, attempt+1, "n1") {
			break
		}
	}
	if v, took := r.task(id), time.Duration(r.now-began); v.State != Expired || took < 100*time.Second || took > 101*time.Second {
		t.Errorf("after %v: %+v", took, v)
	}
}

func TestPostponedTaskSurvivesASnapshotAndPrefersAnotherNode(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.node("n2", func(n *Node) { n.FeatureLevel = FeatureLevel })
	id := r.startAttempt(Shape{CPUMillis: 100, MemoryBytes: 1 << 20})
	r.postponeOnce(id, 1)
	r.wantAvoided(id, 0, "n1")

	var stored bytes.Buffer
	snapshot := r.s.Snapshot()
	defer snapshot.Release()
	if _, err := snapshot.WriteTo(&stored); err != nil {
		t.Fatal(err)
	}
	restored := New(Limits{})
	if err := restored.Restore(&stored); err != nil {
		t.Fatal(err)
	}
	if v, _ := restored.Task(id); v.Postponed() != "no registry" || v.Result.WaitCode != "registry" || v.Result.WaitSubject != "app:1" {
		t.Errorf("restored: %+v", v)
	}
}

func TestSchedulersPostponementCountsAgainstTheQueueTimeout(t *testing.T) {
	for level, want := range map[uint32]TaskState{WaitCodeLevel - 1: Queued, WaitCodeLevel: Expired} {
		r := newLatestRig(t, Limits{})
		r.s.m.cluster.Level = level
		id := r.submit(Shape{CPUMillis: 100, MemoryBytes: 1 << 20, QueueTimeout: 150 * time.Second})
		for range 3 {
			r.ok(CmdPostponeTasks, PostponeTasks{Tasks: []TaskID{id}, Delay: time.Minute})
			r.now += int64(time.Minute)
			r.ok(CmdTick, nil)
		}
		if got := r.task(id).State; got != want {
			t.Errorf("at level %d, the task is %v", level, got)
		}
	}
}

func TestPostponementsDoNotMoveAWorkspaceFromItsChanges(t *testing.T) {
	for lost, want := range map[uint32]placement{1: placeAtHome, homeTries: placeAnywhere} {
		w := WorkspaceRecord{Level: WaitCodeLevel, Run: &TaskView{Attempt: 2 * homeTries, Lost: lost}}
		w.Home = NodeView{Registered: true, Node: Node{ID: "n1", CPUMillis: 1000}}
		w.State.Dirty = true
		if got := w.placement(true); got != want {
			t.Errorf("with %d lost attempts: %v, want %v", lost, got, want)
		}
	}
}

func TestQueueGroups(t *testing.T) {
	r := newLatestRig(t, Limits{})
	shape := Shape{CPUMillis: 100, MemoryBytes: 1 << 20}
	for _, code := range []string{"url", "url", "mount"} {
		id := r.startAttempt(shape)
		r.ok(CmdPostponeAttempt, PostponeAttempt{Task: id, Attempt: 1, Message: "down", Code: code})
		r.report(id, 1, "n1", AttemptResult{Reason: EndCancelled})
	}
	r.startAttempt(shape)
	for range 4 {
		r.submit(shape)
	}
	got := map[string]int{}
	for _, g := range r.s.QueueGroups(10) {
		got[cmp.Or(g.First.Result, new(AttemptResult)).WaitCode] += g.Count
	}
	if want := map[string]int{"": 4, "url": 2, "mount": 1}; !maps.Equal(got, want) || len(r.s.QueueGroups(2)) != 2 {
		t.Errorf("got %v, want %v", got, want)
	}
}
