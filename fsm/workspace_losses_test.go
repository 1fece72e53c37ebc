package fsm

import (
	"testing"
	"time"
)

func TestLossesAreThoseThatNobodyAskedFor(t *testing.T) {
	const now, task = 7, 2
	same, other := WorkspaceCopy{ID: "same"}, WorkspaceCopy{ID: "other"}
	processes, both := WorkspaceLosses{ProcessesAt: now}, WorkspaceLosses{FilesAt: now, ProcessesAt: now}
	for name, c := range map[string]struct {
		before   WorkspaceState
		restores bool
		want     WorkspaceLosses
	}{
		"the first start":          {},
		"a stop with only files":   {before: WorkspaceState{Copy: same, CopyTask: 1, Memory: WorkspaceMemory{Lost: true}}},
		"a move with memory":       {before: WorkspaceState{Copy: other, CopyTask: task}, restores: true},
		"a move without":           {before: WorkspaceState{Copy: other, CopyTask: task}, want: processes},
		"a failed checkpoint":      {before: WorkspaceState{Copy: same, Memory: WorkspaceMemory{Error: "full"}}, want: processes},
		"a crash":                  {before: WorkspaceState{Copy: same, Dirty: true}, want: WorkspaceLosses{ProcessesAt: now, Unclean: true}},
		"a lost node":              {before: WorkspaceState{Copy: other, Dirty: true}, want: both},
		"a removed node":           {before: WorkspaceState{Rollback: Rollback{Cause: RollbackRemoved}}, want: both},
		"a start after an old one": {before: WorkspaceState{Copy: same, Rollback: Rollback{Copy: "old"}, Losses: WorkspaceLosses{FilesAt: 1}}, want: WorkspaceLosses{FilesAt: 1}},
	} {
		r := WorkspaceRecord{State: c.before, Level: lossesLevel, Run: &TaskView{StartedAt: now}}
		open := &OpenWorkspace{By: WorkspaceAttempt{Task: task}, Copy: same.ID, Restores: c.restores}
		if next, _ := r.opened(open); next.State.Losses != c.want {
			t.Errorf("%s: got %+v, want %+v", name, next.State.Losses, c.want)
		}
		r.Level--
		if next, _ := r.opened(open); next.State.Losses != c.before.Losses {
			t.Errorf("%s: recorded below its feature level", name)
		}
	}
}

func TestRestartOfARecoverableWorkspaceIsNoLoss(t *testing.T) {
	same, other := WorkspaceCopy{ID: "same"}, WorkspaceCopy{ID: "other"}
	for name, c := range map[string]struct {
		before                      WorkspaceState
		restores, lost, recoverable bool
	}{
		"the first start":               {recoverable: true},
		"a lost node":                   {before: WorkspaceState{Copy: other, Dirty: true, Recoverable: true}, recoverable: true},
		"a lost node, after a change":   {before: WorkspaceState{Copy: other, Dirty: true}, lost: true, recoverable: true},
		"a crash":                       {before: WorkspaceState{Copy: same, Dirty: true, Recoverable: true}, recoverable: true},
		"a crash, with unsaved changes": {before: WorkspaceState{Copy: same, Dirty: true}, lost: true},
		"a move":                        {before: WorkspaceState{Copy: other, CopyTask: 2, Recoverable: true}, recoverable: true},
		"a move with processes":         {before: WorkspaceState{Copy: other, CopyTask: 2}, restores: true},
	} {
		c.before.RecoverableSeq = 9
		r := WorkspaceRecord{State: c.before, Level: RealLossLevel, Run: &TaskView{StartedAt: 7}}
		open := &OpenWorkspace{By: WorkspaceAttempt{Task: 2}, Copy: same.ID, Restores: c.restores, Recoverable: true}
		next, _ := r.opened(open)
		if lost := next.UntoldLosses() != (LossTimes{}); lost != c.lost || next.State.Recoverable != c.recoverable || next.State.RecoverableSeq != 0 {
			t.Errorf("%s: got %+v", name, next.State)
		}
		open.Recoverable = false
		if next, _ := r.opened(open); next.State.Recoverable {
			t.Errorf("%s: recoverable on a node that has promised nothing", name)
		}
	}

	backup := WorkspaceRecord{State: WorkspaceState{Copy: same, Dirty: true, Recoverable: true}, Level: RealLossLevel, Run: &TaskView{StartedAt: 7}}
	if next, _ := backup.restored(WorkspaceRecord{}).opened(&OpenWorkspace{Copy: other.ID}); next.UntoldLosses().FilesAt == 0 {
		t.Error("the restore of a backup is no loss")
	}
}

func TestRollbackIsALossBeforeTheNextStart(t *testing.T) {
	for name, rollBack := range map[string]func(*rig){
		"a removed node": func(r *rig) { r.ok(CmdRemoveNode, RemoveNode{"n1"}) },
		"a restore": func(r *rig) {
			if err := r.restoreBackupOf(r); err != nil {
				t.Fatal(err)
			}
		},
	} {
		for _, recoverable := range []bool{false, true} {
			r := newJobRig(t, Limits{})
			r.ok(CmdSetWorkspaceRecoverable, SetWorkspaceRecoverable{By: WorkspaceAttempt{devKey, r.openDev(), 1}, Seq: 1, Recoverable: recoverable})
			rollBack(r)
			want := !recoverable || name == "a restore"
			if got := r.dev().UntoldLosses(); (got.FilesAt != 0) != want {
				t.Errorf("%s, recoverable %v: %+v", name, recoverable, got)
			}
		}
	}
}

func TestLossesAreToldOnce(t *testing.T) {
	r := newLatestRig(t, Limits{})
	by := WorkspaceAttempt{Key: "default/dev", Task: r.openDev(), Attempt: 1}
	dev := func() WorkspaceRecord {
		w, _ := r.s.Workspace(by.Key)
		return w
	}
	evict := func() LossTimes {
		r.now += int64(time.Second)
		r.ok(CmdUpdateWorkspace, UpdateWorkspace{Key: by.Key, CreatedAt: dev().CreatedAt, Evicted: true})
		return dev().UntoldLosses()
	}
	tell := func(losses LossTimes) LossTimes {
		r.ok(CmdTellWorkspaceLosses, TellWorkspaceLosses{Key: by.Key, CreatedAt: dev().CreatedAt, Losses: losses})
		return dev().UntoldLosses()
	}

	r.ok(CmdSetWorkspaceRecoverable, SetWorkspaceRecoverable{By: by, Seq: 1, Recoverable: true})
	if got := evict(); got != (LossTimes{}) {
		t.Errorf("a recoverable workspace has lost %+v", got)
	}
	r.ok(CmdSetWorkspaceRecoverable, SetWorkspaceRecoverable{By: by, Seq: 3})
	r.ok(CmdSetWorkspaceRecoverable, SetWorkspaceRecoverable{By: by, Seq: 2, Recoverable: true}) // it was delayed
	first, second := evict(), evict()
	if first.ProcessesAt == 0 || tell(first) != second {
		t.Errorf("after the losses %+v and %+v, and news of the first: %+v", first, second, dev().UntoldLosses())
	}
	if got := tell(second); got != (LossTimes{}) || dev().State.Losses.ProcessesAt == 0 {
		t.Errorf("after news of both: %+v of %+v", got, dev().State.Losses)
	}

	by.Attempt++
	if got := r.do(CmdSetWorkspaceRecoverable, SetWorkspaceRecoverable{By: by, Seq: 4, Recoverable: true}); got.Code != CodeConflict {
		t.Errorf("a claim of another attempt: %+v", got)
	}
	if got := r.do(CmdTellWorkspaceLosses, TellWorkspaceLosses{Key: by.Key, CreatedAt: 1}); got.Code != CodeNotFound {
		t.Errorf("news for a namesake: %+v", got)
	}
}
