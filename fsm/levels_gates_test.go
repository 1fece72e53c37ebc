package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// gates are changes of behaviour that no recorded log shows: they are in views, or need a large or
// rare state. Each function reports whether it saw the newer behaviour. The levels are numbers, so
// that a changed constant fails too.
var gates = []struct {
	level uint32
	what  string
	newer func(r *rig, m *machine) bool
}{
	{2, "leases have a time", func(r *rig, _ *machine) bool { return r.s.LeaseTime() != 0 }},
	{3, "a user cannot take another's identity", func(r *rig, m *machine) bool {
		r.rotateKey("k")
		r.addUser(User{Name: "ann", Issuer: "idp", Subject: "1"})
		r.addUser(User{Name: "bob", Issuer: "idp", Subject: "2"})
		bob, _ := Users.Get(m, "bob")
		bob.Subject, bob.Revision = "1", "2"
		return r.do(CmdPutUser, PutUser{User: bob, IfRevision: "1"}).Code == CodeExists
	}},
	{4, "a revocation of previews lasts", func(r *rig, m *machine) bool {
		for _, name := range []string{"old", "new"} {
			r.now += 3 * int64(MaxPreviewLife)
			Workspaces.Put(m, Workspace{Namespace: DefaultNamespace, Name: name})
			r.ok(CmdRevokePreviews, RevokePreviews{DefaultNamespace, name})
		}
		return PreviewRevocations.Len(m) == 2
	}},
	{4, "a workspace waits for the save of its changes on a full node", func(r *rig, _ *machine) bool {
		return r.dirtyWorkspace().placement(false) == placeLater
	}},
	{4, "a sandbox may still run on a copy that was left", func(r *rig, m *machine) bool {
		w := r.dirtyWorkspace()
		w.State.CopyTask = r.started(Shape{})
		w.State.Left = []WorkspaceCopy{{ID: "c", Node: "w"}}
		r.ok(CmdCancel, Cancel{[]TaskID{w.State.CopyTask}})
		return m.earlierSandboxMayRun(w)
	}},
	{5, "more images", func(_ *rig, m *machine) bool { return maxImages(m.cluster.Level) > 1000 }},
	{5, "more templates", func(r *rig, m *machine) bool {
		for i := range 200 {
			Templates.Put(m, Template{Namespace: DefaultNamespace, Name: fmt.Sprint(i)})
		}
		return r.do(CmdCreateTemplate, Template{Namespace: DefaultNamespace, Name: "t"}).Code == OK
	}},
	{5, "templates have a total size", func(r *rig, m *machine) bool {
		Templates.Put(m, Template{Namespace: DefaultNamespace, Name: "large", Spec: make([]byte, maxAllTemplatesBytes+1)})
		return r.do(CmdCreateTemplate, Template{Namespace: DefaultNamespace, Name: "t"}).Code == CodeConflict
	}},
	{5, "a dropped memory image expires", func(r *rig, m *machine) bool {
		w, image := r.dirtyWorkspace(), r.putChunk(DefaultNamespace, "a", minContentBytes)
		for _, w.State.Memory.Blob = range []string{image, ""} {
			m.putWorkspace(w)
		}
		b, _ := FindBlob(m, DefaultNamespace, image)
		return b.UsedAt == 0
	}},
	{6, "the saves of a build's images go with their namespace", func(_ *rig, m *machine) bool {
		WorkspaceSaves.Put(m, WorkspaceSave{Namespace: "ml", Name: BuildImagePrefix + "a"})
		dropImageTraces(m, "ml")
		return WorkspaceSaves.Len(m) == 0
	}},
	{7, "a tolerance grows", func(r *rig, _ *machine) bool {
		return r.s.ToleranceOf(&TaskView{Shape: &Shape{}}).Most == maxGrownTolerance
	}},
	{7, "the run timer can start later than the attempt", func(r *rig, m *machine) bool {
		t := m.tasks.get(r.started(Shape{}))
		t.dueAt += second
		return t.runTimerStart(m.cluster.Level) > t.startedAt
	}},
	{8, "removed workers are forgotten", func(_ *rig, m *machine) bool {
		addRemovedWorkers(m)
		return len(m.workersToForget()) > 0
	}},
	{8, "the state says that it forgets workers", func(r *rig, m *machine) bool {
		addRemovedWorkers(m)
		return r.s.ForgetsWorkers()
	}},
	{8, "pruning a volume's history drops its working copy", func(r *rig, m *machine) bool {
		Volumes.Put(m, Volume{Namespace: DefaultNamespace, Name: "data", Copy: WorkspaceCopy{ID: "c", Node: "w"}, History: []EarlierVersion{{}}})
		r.ok(CmdTrimVolumeHistory, TrimVolumeHistory{DefaultNamespace, r.now})
		return Volumes.List(m, "")[0].Copy.ID == ""
	}},
	{9, "postponements do not drive a workspace from its node", func(r *rig, _ *machine) bool {
		w := r.dirtyWorkspace()
		w.Run.Attempt = homeTries
		return w.placement(true) == placeAtHome
	}},
	{10, "a workspace reserves no CPU", func(r *rig, _ *machine) bool { return r.s.WorkspaceShape(Shape{CPUMillis: 1000}).CPUMillis == 0 }},
	{10, "only the history says which nodes were tried", func(_ *rig, m *machine) bool {
		return m.triedWithoutHistory(&task{last: "w", result: &AttemptResult{Reason: EndPostponed}}) == nil
	}},
	{10, "a task that was given back is untried", func(r *rig, m *machine) bool {
		t := m.tasks.get(r.started(Shape{}))
		m.takeBack(t, "")
		return m.untried(t)
	}},
	{11, "an expired token can be renewed", func(r *rig, _ *machine) bool {
		r.issue("ci", "", func(c *CreateToken) { c.Expires = r.now + second })
		r.now += second
		return strings.Contains(r.do(CmdRotateToken, RotateToken{ID: "ci", Hash: [32]byte{2}}).Detail, "renew")
	}},
	{11, "a postponed attempt on a worker is not recorded", func(_ *rig, m *machine) bool {
		workerNodes.Put(m, workerNode{ID: "w"})
		m.recordWorkerAttempt(&task{id: 1, shape: new(shape), attempt: 1, last: "w", result: &AttemptResult{Reason: EndPostponed}})
		return attemptHistories.Len(m) == 0
	}},
	{11, "the history says that a task resumes", func(r *rig, m *machine) bool {
		m.addPastAttempt(m.tasks.get(r.submitWhole(Spec{Resume: true})), PastAttempt{})
		return attemptHistories.List(m, "")[0].Resumes
	}},
	{11, "the log of an attempt that was retried with more memory is forgotten", func(r *rig, m *machine) bool {
		id := r.submitWhole(Spec{Shape: Shape{MemoryBytes: 64 << 20, RetryMemoryBytes: 1 << 30}})
		r.attemptOn(id, AttemptResult{Reason: EndOutOfMemory})
		m.putEarlierLog(TaskFiles{Namespace: DefaultNamespace, Task: id, Attempt: 1, Earlier: true})
		r.ok(CmdCancel, Cancel{[]TaskID{id}})
		m.forgetEarlierLogs(m.tasks.get(id))
		return StoredFiles.Len(m) == 0
	}},
	{11, "a workspace's user is told of losses", func(r *rig, _ *machine) bool {
		w := r.dirtyWorkspace()
		w.State.Losses.FilesAt = r.now
		return w.UntoldLosses().FilesAt == r.now
	}},
	{14, "a revoked token's last secret is remembered", func(_ *rig, m *machine) bool {
		tokens.Put(m, storedToken{ID: "t", Rotation: &TokenRotation{}})
		m.dropToken("t")
		return pastTokens.Len(m) == 1
	}},
}

// dirtyWorkspace returns a workspace with unsaved changes on the node w. It is not in the state.
func (r *rig) dirtyWorkspace() WorkspaceRecord {
	home, _ := r.s.Node("w")
	return WorkspaceRecord{
		Workspace: Workspace{Namespace: DefaultNamespace, Name: "dev"},
		State:     WorkspaceState{Namespace: DefaultNamespace, Name: "dev", Dirty: true},
		Durable:   true, Run: new(TaskView), Home: home, Level: r.s.m.cluster.Level,
	}
}

func addRemovedWorkers(m *machine) {
	workerNodes.Put(m, workerNode{ID: "gone"})
	m.removed = slices.Repeat([]removedNode{{ID: "gone"}}, RemovedWorkersKept)
}

// guards P9
func TestGatesOpenAtTheirLevel(t *testing.T) {
	for _, gate := range gates {
		t.Run(gate.what, func(t *testing.T) {
			for _, level := range []uint32{gate.level - 1, gate.level} {
				r := newRigAt(t, level)
				if got := gate.newer(r, r.s.m); got != (level == gate.level) {
					t.Errorf("it is %v at level %d, and must begin at %d", got, level, gate.level)
				}
			}
		})
	}
}
