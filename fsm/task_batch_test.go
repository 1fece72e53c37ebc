package fsm

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"holdfast/chaos/suite"
)

const batchCPUMillis = 100

// newBatchRig has an array whose tasks are numbered from 1.
func newBatchRig(t tester, tasks, size, maxParallel int) *rig {
	r := newJobRig(t, Limits{})
	step := r.step("a", tasks)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{CPUMillis: batchCPUMillis, BatchSize: uint32(size), RunTimeout: time.Hour, RetryLimit: 1}})
	step.MaxParallel = maxParallel
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	return r
}

func TestShortArrayIsDealtToAllBatches(t *testing.T) {
	r := newBatchRig(t, 5, 50, 0)
	r.ok(CmdAssign, Assign{[]Assignment{{1, 1, "w"}, {2, 1, "w"}}})
	for id, want := range map[TaskID]TaskID{1: 0, 2: 0, 3: 1, 4: 2, 5: 3} {
		if v := r.task(id); v.State != Running || v.Follows != want {
			t.Errorf("%s is %s behind %s, want it behind %s", id, v.State, v.Follows, want)
		}
	}
	restored := newJobRig(t, Limits{})
	if err := restored.restoreBackupOf(r); err != nil {
		t.Fatal(err)
	}
	if queued := restored.advanceJobs(); len(queued) != 5 {
		t.Errorf("a backup has %d queued tasks, want 5", len(queued))
	}
}

func TestTimeInABatchCountsFromATasksTurn(t *testing.T) {
	r := newBatchRig(t, 3, 3, 0)
	r.assign(1, 1, "w")
	for id := TaskID(1); id <= 3; id++ {
		r.now += int64(50 * time.Minute)
		r.ok(CmdTick, nil)
		if !r.report(id, 1, "w", AttemptResult{Reason: EndExit}) {
			t.Fatalf("%s timed out: %+v", id, r.task(id))
		}
	}
	if minutes := r.consumed(0, DayOf(r.now)).Millis / 60_000; minutes != 150 {
		t.Errorf("charged for %d minutes, want 150", minutes)
	}
}

// Whatever ends its tasks, a batch holds one reservation and one timer, also after a restart.
func TestBatchHoldsOneReservation(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	rapid.Check(t, func(t *rapid.T) {
		const tasks, size, maxParallel = 20, 4, 2
		r := newBatchRig(t, tasks, size, maxParallel)
		restarted := newJobRig(t, Limits{}).s
		for range 25 {
			queued, running := r.advanceJobs(), r.s.Running("w")
			switch action := rapid.IntRange(0, 9).Draw(t, "action"); {
			case action < 3 && len(queued) > 0:
				r.assign(queued[0].ID, queued[0].Attempt+1, "w")
			case len(running) == 0:
			case action < 8:
				a := rapid.SampledFrom(running).Draw(t, "ended")
				r.report(a.Task, a.Attempt, "w", AttemptResult{Reason: EndExit, ExitCode: int32(action % 2)})
			case action == 8:
				a := rapid.SampledFrom(running).Draw(t, "cancelled")
				r.ok(CmdCancel, Cancel{Tasks: []TaskID{a.Task}})
				r.report(a.Task, a.Attempt, "w", AttemptResult{Reason: EndCancelled})
			default:
				r.s.m.loseAttempts(r.s.m.nodes["w"], r.s.m.now, "lost")
			}
			var stored bytes.Buffer
			snap := r.s.Snapshot()
			_, err := snap.WriteTo(&stored)
			snap.Release()
			if err != nil {
				t.Fatal(err)
			}
			if err := restarted.Restore(&stored); err != nil {
				t.Fatal(err)
			}
			for _, s := range []*State{r.s, restarted} {
				all := s.List(Filter{States: []TaskState{Running}})
				firsts := 0
				for _, v := range all {
					if v.Follows == 0 {
						firsts++
					}
				}
				n, cpu := s.m.nodes["w"], int64(firsts*batchCPUMillis)
				if firsts > maxParallel || len(all) > firsts*size || n.attempts() != len(all) || n.used.CPUMillis != cpu || s.m.defaultUsage.CPUMillis != cpu || s.m.timers.Len() != firsts {
					t.Fatalf("%d tasks in %d batches, with %d timers: %+v", len(all), firsts, s.m.timers.Len(), n)
				}
			}
			if !reflect.DeepEqual(r.s.Running("w"), restarted.Running("w")) {
				t.Fatal("a restart changed the running tasks")
			}
		}
	})
}

func TestStoredJobFollowsLaterCaps(t *testing.T) {
	r := newJobRig(t, Limits{})
	step := r.step("a", 2)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, MaxCPUMillis: 4000, Shape: Shape{CPUMillis: 500, Priority: 90}})
	step.MaxParallel = 1
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	r.ok(CmdPutNamespace, PutNamespace{Name: DefaultNamespace, Update: true, Quota: Quota{MaxPriority: 50, MaxCPUCeilingMillis: 1000}})
	r.runTask(1, 0)
	var got Spec
	if err := Unmarshal(r.advanceJobs()[0].SpecBytes, &got); err != nil || got.Shape.Priority != 50 || got.MaxCPUMillis != 1000 {
		t.Errorf("%+v, %v", got, err)
	}
}
