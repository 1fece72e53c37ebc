package fsm

import (
	"testing"
	"time"
)

const devKey = DefaultNamespace + "/dev"

func (r *rig) dev() WorkspaceRecord {
	w, _ := r.s.Workspace(devKey)
	return w
}

func (r *rig) updateDev(c UpdateWorkspace) {
	r.t.Helper()
	c.Key, c.CreatedAt = devKey, r.dev().CreatedAt
	r.ok(CmdUpdateWorkspace, c)
}

// suspendDev runs the workspace dev with a time to live of an hour, and has its node stop it for lack of memory.
func (r *rig) suspendDev() TaskID {
	id := r.openDev()
	r.updateDev(UpdateWorkspace{Options: WorkspaceOptions{TTL: new(time.Hour)}})
	r.ok(CmdRecordWorkspaceSave, RecordWorkspaceSave{
		By: WorkspaceAttempt{devKey, id, 1}, Final: true, SleptByNode: true, Suspension: Suspension{MemoryBytes: 1},
		Blob: r.putChunk(DefaultNamespace, "a", minContentBytes-1), Memory: r.putChunk(DefaultNamespace, "b", minContentBytes),
	})
	r.report(id, 1, "n1", AttemptResult{Reason: EndExit})
	return id
}

// resumeCommand is the leader's start of dev on the node w.
func (r *rig) resumeCommand(replaces TaskID) StartWorkspace {
	c := r.startCommand("node:n1", replaces)
	c.ResumeOn, c.Memory = "w", r.dev().ResumableImage()
	return c
}

func TestWhatWakesAStoppedWorkspace(t *testing.T) {
	const now = 100
	for name, c := range map[string]struct {
		change                   func(*WorkspaceRecord)
		asleep, suspended, wakes bool
	}{
		"suspended by its node":    {func(*WorkspaceRecord) {}, true, true, true},
		"put to sleep while idle":  {func(w *WorkspaceRecord) { w.State.Suspension = Suspension{} }, true, false, true},
		"stopped by its user":      {func(w *WorkspaceRecord) { w.State.SleptByNode = false }, true, false, false},
		"with auto-resume":         {func(w *WorkspaceRecord) { w.State.SleptByNode, w.State.AutoResume = false, true }, true, false, true},
		"still running":            {func(w *WorkspaceRecord) { w.Run = &TaskView{State: Running} }, false, false, false},
		"without processes":        {func(w *WorkspaceRecord) { w.State.Memory.Blob = "" }, false, false, false},
		"saved again since":        {func(w *WorkspaceRecord) { w.State.Memory.Stale = true }, false, false, false},
		"run since its image":      {func(w *WorkspaceRecord) { w.State.Dirty = true }, false, false, false},
		"transferred":              {func(w *WorkspaceRecord) { w.State.FormerOwner = "user:bob" }, true, false, true},
		"just before its deadline": {func(w *WorkspaceRecord) { w.State.Deadline, w.State.DeleteAtDeadline = now+1, true }, true, true, true},
		"at its deadline":          {func(w *WorkspaceRecord) { w.State.Deadline = now }, true, true, false},
		"expired with auto-resume": {func(w *WorkspaceRecord) { w.State.Deadline, w.State.AutoResume = now, true }, true, true, true},
		"about to be deleted": {
			func(w *WorkspaceRecord) {
				w.State.Deadline, w.State.AutoResume, w.State.DeleteAtDeadline = now, true, true
			}, true, true, false,
		},
	} {
		w := WorkspaceRecord{State: WorkspaceState{Memory: WorkspaceMemory{Blob: "image"}, SleptByNode: true, Suspension: Suspension{MemoryBytes: 1}}}
		c.change(&w)
		if w.Asleep() != c.asleep || w.Suspended() != c.suspended || w.WakesOnRequest(now) != c.wakes {
			t.Errorf("%s: asleep %v, suspended %v, wakes %v", name, w.Asleep(), w.Suspended(), w.WakesOnRequest(now))
		}
	}
}

func TestTimeToLiveStandsStillWhileAWorkspaceWaits(t *testing.T) {
	const since, deadline = epoch, epoch + second
	queued := &TaskView{State: Queued}
	suspended := WorkspaceState{Memory: WorkspaceMemory{Blob: "image"}, SleptByNode: true, Suspension: Suspension{MemoryBytes: 1}}
	for name, c := range map[string]struct {
		state WorkspaceState
		run   *TaskView
		most  time.Duration
	}{
		"suspended":                   {suspended, nil, 24 * time.Hour},
		"being resumed":               {WorkspaceState{ResumeOn: "w"}, queued, 24 * time.Hour},
		"restarting after its resume": {WorkspaceState{ResumeOn: "w", CopyTask: 1}, queued, 15 * time.Minute},
		"starting":                    {WorkspaceState{}, queued, 15 * time.Minute},
		"stopped during its resume":   {WorkspaceState{ResumeOn: "w"}, nil, 0},
		"stopped":                     {WorkspaceState{}, nil, 0},
	} {
		w := WorkspaceRecord{Workspace: Workspace{Task: 1}, State: c.state, Run: c.run}
		w.State.WaitingSince, w.State.Deadline = since, deadline
		for _, waited := range []time.Duration{time.Minute, 48 * time.Hour} {
			if got := time.Duration(w.DeadlineAt(since+int64(waited)) - deadline); got != min(waited, c.most) {
				t.Errorf("%s for %v: it gains %v", name, waited, got)
			}
		}
		w.State.Deadline = since
		if !w.Expired(since + second) {
			t.Errorf("%s: a wait has revived it", name)
		}
	}
}

func TestLeaderResumesOnlyWhatIsStillSuspended(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*rig, *StartWorkspace)
		want      Code
	}{
		"nothing":                   {func(*rig, *StartWorkspace) {}, OK},
		"a stop by its user":        {func(r *rig, _ *StartWorkspace) { r.updateDev(UpdateWorkspace{StayStopped: 1}) }, CodeConflict},
		"a stop of an earlier task": {func(r *rig, _ *StartWorkspace) { r.updateDev(UpdateWorkspace{StayStopped: 9}) }, OK},
		"another task":              {func(_ *rig, c *StartWorkspace) { c.Create.Replaces++ }, CodeConflict},
		"a day":                     {func(r *rig, _ *StartWorkspace) { r.now += int64(24 * time.Hour) }, OK},
		"a day and its time":        {func(r *rig, _ *StartWorkspace) { r.now += int64(25 * time.Hour) }, CodeConflict},
	} {
		r := newJobRig(t, Limits{})
		resume := r.resumeCommand(r.suspendDev())
		c.meanwhile(r, &resume)
		if got := r.do(CmdStartWorkspace, resume); got.Code != c.want || r.dev().Owner != "user:alice" {
			t.Errorf("after %s: %+v, and it belongs to %s", name, got, r.dev().Owner)
		}
	}
}

func TestResumeCanBeWithdrawnUntilProcessesMayRun(t *testing.T) {
	r := newJobRig(t, Limits{})
	slept := r.suspendDev()
	r.now += int64(2 * time.Hour)
	first := r.ok(CmdStartWorkspace, r.resumeCommand(slept)).First
	r.ok(CmdWithdrawResume, WithdrawResume{devKey, slept})
	if w := r.dev(); !w.Resuming() || w.State.SleptByNode {
		t.Fatalf("after the withdrawal of an earlier task: %+v", w.State)
	}
	r.as("node:n1", CmdWithdrawResume, WithdrawResume{devKey, first})
	if end, _ := FindWorkspaceEnd(r.s, devKey, first); !r.dev().Suspended() || end.Reason != StopSleep {
		t.Fatalf("after the withdrawal: %+v, %+v", r.dev().State, end)
	}

	next := r.ok(CmdStartWorkspace, r.resumeCommand(first)).First
	r.assign(next, 1, "w")
	r.ok(CmdOpenWorkspace, OpenWorkspace{By: WorkspaceAttempt{devKey, next, 1}, Copy: "c2", Restores: true})
	r.ok(CmdWithdrawResume, WithdrawResume{devKey, next})
	if w := r.dev(); w.Phase() != PhaseRunning || w.DeadlineAt(r.now+second) != r.now+int64(time.Hour) {
		t.Errorf("it is %s, with %+v", w.Phase(), w.State)
	}
}

func TestStartByAUserEndsASuspension(t *testing.T) {
	r := newJobRig(t, Limits{})
	start := r.startCommand("user:alice", r.suspendDev())
	start.Memory = r.dev().ResumableImage()
	id := r.ok(CmdStartWorkspace, start).First
	if w := r.dev(); w.Resuming() || w.State.Suspension != (Suspension{}) || w.ResumableImage() != start.Memory {
		t.Errorf("%+v", w.State)
	}
	if needs := r.s.WorkspaceNeeds(id); needs.Home != "n1" || needs.Pinned {
		t.Errorf("with a clean copy: %+v", needs)
	}
}

func TestWhatTheSchedulerKnowsOfAWorkspace(t *testing.T) {
	r := newJobRig(t, Limits{})
	id := r.ok(CmdStartWorkspace, r.resumeCommand(r.suspendDev())).First
	needs := r.s.WorkspaceNeeds(id)
	if needs.Home != "w" || !needs.Pinned || needs.Left != "" || needs.ImageBytes != minContentBytes || len(needs.Saved) != 1 {
		t.Errorf("to be resumed: %+v", needs)
	}
	r.assign(id, 1, "w")
	r.report(id, 1, "w", AttemptResult{Reason: EndLost})
	if needs := r.s.WorkspaceNeeds(id); needs.Home != "n1" || needs.Pinned || needs.Left != "w" {
		t.Errorf("after that has failed: %+v", needs)
	}

	for inMemory, home := range map[bool]NodeID{false: "n1", true: ""} {
		r := newJobRig(t, Limits{})
		start := r.startCommand("user:alice", 0)
		start.InMemory = inMemory
		id := r.ok(CmdStartWorkspace, start).First
		r.assign(id, 1, "n1")
		r.ok(CmdOpenWorkspace, OpenWorkspace{By: WorkspaceAttempt{devKey, id, 1}, Copy: "c1"})
		r.report(id, 1, "n1", AttemptResult{Reason: EndLost})
		if needs := r.s.WorkspaceNeeds(id); needs.Home != home || needs.Pinned == inMemory {
			t.Errorf("with unsaved changes (in memory: %v): %+v", inMemory, needs)
		}
	}
}

func TestDeadlineDeletesOnlyAWorkspaceThatAskedForIt(t *testing.T) {
	for name, c := range map[string]struct {
		deletes, expire bool
		after           time.Duration
		gone            bool
	}{
		"at its deadline":      {true, true, time.Minute, true},
		"before it":            {true, true, time.Minute - 1, false},
		"one that only stops":  {false, true, time.Minute, false},
		"another update":       {true, false, time.Minute, false},
		"after a jump in time": {true, true, 2 * LongGap, false},
	} {
		r := newJobRig(t, Limits{})
		r.ok(CmdAcceptGap, AcceptGap{GapTo: ClockOf(r.s).GapTo})
		r.openDev()
		r.updateDev(UpdateWorkspace{Options: WorkspaceOptions{TTL: new(time.Minute), Delete: &c.deletes}})
		r.now += int64(c.after)
		r.updateDev(UpdateWorkspace{Expire: c.expire})
		if _, exists := r.s.Workspace(devKey); exists == c.gone {
			t.Errorf("%s: it exists: %v", name, exists)
		}
	}
}

func TestWhereAQueuedWorkspaceStarts(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*WorkspaceRecord)
		fits   bool
		want   placement
	}{
		"with unsaved changes":     {func(*WorkspaceRecord) {}, true, placeAtHome},
		"on a full node":           {func(*WorkspaceRecord) {}, false, placeLater},
		"with a clean copy":        {func(w *WorkspaceRecord) { w.State.Dirty = false }, true, placeAnywhere},
		"in memory":                {func(w *WorkspaceRecord) { w.State.InMemory = true }, true, placeAnywhere},
		"on a removed node":        {func(w *WorkspaceRecord) { w.Home = NodeView{} }, false, placeAnywhere},
		"on a lost node":           {func(w *WorkspaceRecord) { w.Home.Lost = true }, false, placeAfterWait},
		"on a node that stops":     {func(w *WorkspaceRecord) { w.Home.CPUMillis = 0 }, false, placeAfterWait},
		"on a drained node":        {func(w *WorkspaceRecord) { w.Home.Draining = true }, true, placeLater},
		"on a cordoned node":       {func(w *WorkspaceRecord) { w.Home.Cordoned = true }, true, placeLater},
		"that cannot be saved":     {func(w *WorkspaceRecord) { w.Home.Draining, w.State.SaveError = true, "full" }, true, placeAtHome},
		"nor fits":                 {func(w *WorkspaceRecord) { w.State.SaveError = "full" }, false, placeLater},
		"after failed starts":      {func(w *WorkspaceRecord) { w.Run.Attempt, w.Run.Lost = homeTries+1, homeTries }, true, placeAnywhere},
		"after one fewer":          {func(w *WorkspaceRecord) { w.Run.Attempt, w.Run.Lost = homeTries, homeTries }, true, placeAtHome},
		"of a later task":          {func(w *WorkspaceRecord) { w.Task, w.Run.Attempt, w.Run.Failures = 2, homeTries, homeTries }, true, placeAnywhere},
		"after many postponements": {func(w *WorkspaceRecord) { w.Run.Attempt = 2 * homeTries }, true, placeAtHome},
	} {
		w := WorkspaceRecord{
			Workspace: Workspace{Task: 1}, State: WorkspaceState{Dirty: true, CopyTask: 1, CopyAttempt: 1}, Level: FeatureLevel,
			Run: &TaskView{State: Queued, Attempt: 1}, Home: NodeView{Node: Node{ID: "n1", CPUMillis: 1000}, Registered: true},
		}
		c.change(&w)
		if got := w.placement(c.fits); got != c.want {
			t.Errorf("%s: placement %d, want %d", name, got, c.want)
		}
	}
}

func TestPhasesOfAWorkspace(t *testing.T) {
	opened := WorkspaceState{Dirty: true, CopyTask: 2, CopyAttempt: 1}
	for i, c := range []struct {
		task  TaskView
		state WorkspaceState
		want  WorkspacePhase
	}{
		{TaskView{ID: 2, State: Queued}, WorkspaceState{}, PhaseQueued},
		{TaskView{ID: 2, State: Queued}, WorkspaceState{Dirty: true, InMemory: true}, PhaseQueued},
		{TaskView{ID: 2, State: Queued}, opened, PhaseWaiting},
		{TaskView{ID: 2, State: Running, Attempt: 1}, opened, PhaseRunning},
		{TaskView{ID: 2, State: Running, Attempt: 2}, opened, PhaseStarting},
		{TaskView{ID: 3, State: Running, Attempt: 1}, opened, PhaseStarting},
		{TaskView{ID: 2, State: Cancelled}, opened, PhaseUnsaved},
		{TaskView{ID: 2, State: Succeeded}, WorkspaceState{InputsSaved: true}, PhaseStopped},
	} {
		w := WorkspaceRecord{Workspace: Workspace{Task: c.task.ID, Blob: "save"}, Durable: true, State: c.state, Run: &c.task}
		if got := w.Phase(); got != c.want {
			t.Errorf("case %d is %s, want %s", i, got, c.want)
		}
		w.SavedAttempt = 1
		if w.SaveIsCurrent() != (c.want == PhaseStopped) {
			t.Errorf("case %d: the save is current: %v", i, w.SaveIsCurrent())
		}
	}
	if w := (WorkspaceRecord{Workspace: Workspace{Blob: "forked"}}); w.SaveIsCurrent() {
		t.Error("a save without the inputs is current")
	}
	if w := (WorkspaceRecord{State: WorkspaceState{InputsSaved: true}}); !w.SaveHasInputs() || w.SaveIsCurrent() {
		t.Error("a workspace without a save has a current one")
	}
}
