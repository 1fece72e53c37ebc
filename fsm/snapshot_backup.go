package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
)

// makePortable fits a task's copy to another cluster: nothing of it runs, or
// lies on a node, there.
func (t *task) makePortable(now int64) {
	t.last = "" // its output stays behind
	if t.state != Running {
		return
	}
	t.state, t.node, t.early = Queued, nil, false
	t.dueAt, t.ready = now, true
}

// MergePortable reads a portable snapshot, and writes the full snapshot of this cluster with that
// state. The state itself is not changed: the stream is for the consensus group's own restore, so
// that every replica gets it. No log entry depends on this code.
//
// The cluster must be new, or the error is an InUseError. It keeps its identity, nodes, tokens, admins,
// settings, system secrets and feature level, and a policy that was set. The backup's work is held: see HeldWork.
// Nothing is written if the outcome is Repeated.
func (s *State) MergePortable(r io.Reader, w io.Writer) (RestoreOutcome, error) {
	m, outcome, err := s.merge(r)
	if err != nil || outcome.Repeated {
		return outcome, err
	}
	merged := &State{limits: s.limits, m: m}
	snap := merged.Snapshot()
	defer snap.Release()
	_, err = snap.WriteTo(w)
	return outcome, err
}

// merge returns the state that restoring a portable snapshot gives, unless the outcome is Repeated.
func (s *State) merge(r io.Reader) (*machine, RestoreOutcome, error) {
	backup, err := s.ReadPortable(r)
	if err != nil {
		return nil, RestoreOutcome{}, err
	}
	m := backup.m
	outcome := RestoreOutcome{SavedAt: m.now}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if last, restored := LastRestoration(s.m); restored && last.Backup == m.backupID() {
		outcome.Repeated = true
		return nil, outcome, nil
	}
	saved := m.tables
	if err := m.graft(s.m); err != nil {
		return nil, outcome, err
	}
	outcome.Changes = s.m.changesTo(m, saved)
	return m, outcome, nil
}

func (m *machine) backupID() BackupID { return BackupID{m.cluster.Origin, m.index, m.now} }

// ReadPortable returns the state in a portable snapshot, to look things up in it.
func (s *State) ReadPortable(r io.Reader) (*State, error) {
	m, err := readSnapshot(r, s.limits, kindPortable)
	if err != nil {
		return nil, fmt.Errorf("read portable snapshot: %w", err)
	}
	return &State{limits: s.limits, m: m}, nil
}

// A worker never starts an attempt's number again that it has had, and answers that the attempt
// is lost. The cluster's test tasks had the same IDs as some of the backup's. What number such an ID
// has had here this state says as long as it has the task. One that it has forgotten may have had
// any number, so each restore gives those numbers of their own: the attempts of the nth begin
// after n times restoreAttempts.
//
// A field that counts restores would need a feature level. The order of ends is a number
// of 64 bits that every release keeps, and may have gaps: each restore begins a new part
// of it, of restoreEnds, which at 20,000 ends a second lasts for 27 years.
const (
	restoreAttempts = maxRetryLimit + MaxLostAttempts + 1 // more than a task can have
	restoreEnds     = 1 << 44
	maxRestores     = 1 << 20 // the product of each is in range
)

// graft gives the backup m the identity of a new cluster.
func (m *machine) graft(own *machine) error {
	restores := max(own.finishSeq, m.finishSeq)/restoreEnds + 1
	switch {
	case len(m.nodeOrder) > 0 || len(m.removed) > 0 || m.requests.high > 0 || m.cluster.ID != "":
		return errors.New("a portable snapshot has no nodes, requests or identity")
	case own.cluster.ID == "":
		return errors.New("this cluster is not initialised yet")
	case restores >= maxRestores:
		return fmt.Errorf("the snapshot or this cluster has had %d restores, which is the bound", restores-1)
	}
	if err := own.requireNew(m); err != nil {
		return err
	}
	if level := max(m.cluster.Level, HeldWorkLevel); own.cluster.Level < level {
		return fmt.Errorf("the restore needs feature level %d, and this cluster is at %d: upgrade it first", level, own.cluster.Level)
	}
	id, restored := m.backupID(), m.cluster
	m.finishSeq = restores * restoreEnds
	m.cluster = own.cluster
	m.cluster.Settings = restored.Settings
	m.cluster.Policy = cmp.Or(own.cluster.Policy, restored.Policy)
	m.index = own.index
	since := max(0, own.now-m.now) // the time in between was nobody's in a queue
	m.now = max(m.now, own.now)
	m.lastTask = max(m.lastTask, own.lastTask)
	for _, r := range own.removed {
		m.addRemoved(r)
	}
	m.tasks.ascend(0, len(m.tasks.pages), func(t *task) bool {
		t.index = own.index // the other cluster's means nothing here
		if t.state.Terminal() {
			return true
		}
		t.dueAt += since
		if mine := own.tasks.get(t.id); mine != nil {
			t.attempt = max(t.attempt, mine.attempt)
		} else if t.id <= own.lastTask {
			t.attempt = max(t.attempt, uint32(restores*restoreAttempts))
		}
		return true
	})
	for _, n := range own.nodeOrder {
		m.graftNode(n)
	}
	m.adoptNamesakes(own.tables)
	m.mergeTables(own.tables)
	m.releaseWorkspaceCPUs()
	m.cancelRestoredFollowers()
	m.holdRestoredWork()
	restorations.Put(m, Restoration{Backup: id, At: m.now})
	m.noteGap(own.now) // the backup may be of a cluster whose time was ahead
	return nil
}

// graftNode adds a node of the new cluster. A cancelled test task may still be stopping on it.
func (m *machine) graftNode(own *node) {
	n := &node{
		id: own.id, tokenID: own.tokenID, registered: own.registered, draining: own.draining, lost: own.lost,
		stopping: slices.Clone(own.stopping),
	}
	n.describe(own.desc)
	for _, a := range n.stopping {
		m.restoreStopping(n, a)
	}
	m.addNode(n)
}
