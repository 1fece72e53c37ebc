package fsm

import "testing"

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
