package fsm

import (
	"cmp"
	"slices"
	"time"
)

const (
	// A durable workspace reserves no CPU and only this much memory, and bursts to its limits.
	workspaceMemoryBytes = 8 << 20

	// homeWait is how long a workspace with unsaved changes waits for its node,
	// unless Shape.LostAfter says. It outlasts a restart of the node's process.
	homeWait = 30 * time.Second
	// homeRecheck is the pause between two looks at that node.
	homeRecheck = 500 * time.Millisecond
	// homeTries is how many attempts may fail to open the copy before another node gets one.
	homeTries = 8

	specKeyWorkspace = 37
)

// Bursting returns the shape with which the state holds a durable workspace.
func (s Shape) Bursting() Shape {
	s.BurstCPUMillis, s.BurstMemoryBytes = s.CPUMillis, s.MemoryBytes
	s.CPUMillis, s.MemoryBytes = 0, min(s.MemoryBytes, workspaceMemoryBytes)
	s.GuestKernel = false // its node measures what it takes, gVisor included
	return s
}

// placement says where a queued durable workspace may start.
type placement uint8

const (
	placeAnywhere  placement = iota // where the scheduler chose
	placeAtHome                     // on the node that has its working copy
	placeLater                      // nowhere yet
	placeAfterWait                  // nowhere until its node has been away for too long
)

// placement decides where the workspace starts. fitsAtHome ignores a drain.
func (r WorkspaceRecord) placement(fitsAtHome bool) placement {
	failedStarts := r.Run.Attempt
	if r.State.CopyTask == r.Task {
		failedStarts -= min(failedStarts, r.State.CopyAttempt)
	}
	if r.Level >= WaitCodeLevel {
		failedStarts = min(failedStarts, r.Run.Lost+r.Run.Failures) // a postponed attempt has not failed
	}
	switch {
	case r.Home.ID == "" || r.State.InMemory || failedStarts >= homeTries:
		return placeAnywhere
	case r.Level >= SleepLevel && !r.State.Dirty:
		return placeAnywhere // the scheduler weighs its working copy against the nodes' loads
	case fitsAtHome && !r.Home.Closed():
		return placeAtHome
	case !r.State.Dirty, r.Level < WorkspaceRescueLevel && r.Home.Draining:
		return placeAnywhere
	case r.Level < WorkspaceRescueLevel || !r.Home.Up():
		return placeAfterWait
	case fitsAtHome && r.State.SaveError != "":
		return placeAtHome // despite the drain: its user may have to delete files before it can be saved
	}
	return placeLater // the leader saves the copy, which makes it clean
}

// homeFor corrects the scheduler's choice for a durable workspace, which belongs on
// the node that has its files. It returns nil if the workspace must wait.
func (m *machine) homeFor(t *task, planned *node) (n *node, fits bool) {
	w := m.workspaceOf(t)
	if m.earlierSandboxMayRun(w) {
		return nil, false
	}
	home := m.nodes[w.State.Copy.Node]
	switch w.placement(w.Home.Up() && m.hasCapacity(home, &t.shape.Shape)) {
	case placeAtHome:
		return home, true
	case placeLater:
		m.setAwaySince(w, 0)
		return nil, false
	case placeAfterWait:
		since := cmp.Or(w.State.AwaySince, m.now)
		m.setAwaySince(w, since)
		if durationBetween(since, m.now) < m.waitForHome(t, w.Home.ID, since) {
			return nil, false
		}
	}
	return planned, m.fits(planned, &t.shape.Shape)
}

// workspaceOf returns the record of a durable workspace's task.
func (m *machine) workspaceOf(t *task) WorkspaceRecord {
	var name string
	_ = Unmarshal(specField(t.spec, specKeyWorkspace), &name) // without a name there is no row
	w, _ := m.findWorkspace(NamespaceName(t.shape.Namespace) + "/" + name)
	w.Task, w.Run = t.id, t.view()
	return w
}

func (m *machine) setAwaySince(w WorkspaceRecord, since int64) {
	if w.State.AwaySince != since {
		w.State.AwaySince = since
		m.putWorkspace(w)
	}
}

// earlierSandboxMayRun reports whether the node that last opened the workspace has yet
// to report the end of that task. After a restore, that node has an abandoned copy.
func (m *machine) earlierSandboxMayRun(w WorkspaceRecord) bool {
	last := w.State.Copy
	if left := w.State.Left; last.ID == "" && len(left) > 0 && w.Level >= WorkspaceRescueLevel {
		last = left[len(left)-1]
	}
	n := m.nodes[last.Node]
	return n != nil && slices.ContainsFunc(n.stopping, func(a stoppingAttempt) bool { return a.Task == w.State.CopyTask })
}

// MayRunAgain reports whether the work of a task can start elsewhere, so that its attempt
// keeps its extension. A workspace that was stopped can, under another task. Stopping it
// is still the way to end the wait for an explicit LostAfter, which may last a day.
func (s *State) MayRunAgain(id TaskID) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.m.tasks.get(id)
	switch {
	case t == nil:
		return false
	case !t.state.Terminal():
		return true
	case t.shape.MinLostAfter == 0:
		return false
	}
	return s.m.workspaceOf(t).State.CopyTask == id
}

// placeWithVolumes corrects the choice of a node, which is nil if the task must wait.
// If the task then fits, it holds the volumes that it writes.
func (m *machine) placeWithVolumes(t *task, chosen *node, fits bool) (*node, bool) {
	volumeWaiters.Delete(m, t.id.String())
	required, ready := m.nodeForVolumes(t)
	if !ready || chosen == nil {
		return nil, false
	}
	if required != nil {
		if required != chosen && m.workspaceOf(t).UnsavedOnDisk() {
			return nil, false // the leader saves the workspace's own files first
		}
		chosen, fits = required, true
	}
	if fits {
		m.claimVolumes(&t.shape.Shape, holderFor(t.id, t.spec)) // the attempt reports a missing one
	}
	return chosen, fits
}
