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
	t.state, t.node = Queued, nil
	t.dueAt, t.ready = now, true
}

// MergePortable reads a portable snapshot and writes the full snapshot that
// results from giving its tasks, API tokens, settings and policy to this cluster. This
// state is not changed: the stream is for the consensus group's own restore,
// so that every replica gets it.
//
// Kept of this state: identity, nodes, revocation set, join tokens, API tokens
// (they win over those of the same ID), a policy that was set, and the feature level. Its tasks are
// given up. What its workers still run is superseded: it keeps its capacity until
// the workers have reported it. No task of the same ID ever gets the number of an
// attempt that was made here. Remembered requests of neither side survive.
func (s *State) MergePortable(r io.Reader, w io.Writer) error {
	_, err := s.MergePortableWith(r, w, RestoreOptions{})
	return err
}

// MergePortableWith is MergePortable with options, and returns what the restore will change.
func (s *State) MergePortableWith(r io.Reader, w io.Writer, o RestoreOptions) (RestoreOutcome, error) {
	m, outcome, err := s.merge(r, o)
	if err != nil {
		return outcome, fmt.Errorf("restore portable snapshot: %w", err)
	}
	merged := &State{limits: s.limits, m: m}
	snap := merged.Snapshot()
	defer snap.Release()
	_, err = snap.WriteTo(w)
	return outcome, err
}

// ReadPortable returns the state in a portable snapshot, to look things up in it.
func (s *State) ReadPortable(r io.Reader) (*State, error) {
	m, err := readSnapshot(r, s.limits, kindPortable)
	if err != nil {
		return nil, fmt.Errorf("read portable snapshot: %w", err)
	}
	return &State{limits: s.limits, m: m}, nil
}

// A worker never starts an attempt's number again that it has had, and answers that
// the attempt is lost. What number a task of the backup has had here this state says
// as long as it has the task. One that it has forgotten may have had any number, also
// after an earlier restore of the same backup. So each restore gives such tasks numbers
// of their own: the attempts of the nth begin after n times restoreAttempts.
//
// A field that counts restores would need a feature level. The order of ends is a number
// of 64 bits that every release keeps, and may have gaps: each restore begins a new part
// of it, of restoreEnds, which at 20,000 ends a second lasts for 27 years.
const (
	restoreAttempts = maxRetryLimit + MaxLostAttempts + 1 // more than a task can have
	restoreEnds     = 1 << 44
	maxRestores     = 1 << 20 // the product of each is in range
)

// graft gives the machine this state's identity. It notes in the outcome what became of ended access.
func (s *State) graft(m *machine, o RestoreOptions, outcome *RestoreOutcome) error {
	if len(m.nodeOrder) > 0 || len(m.removed) > 0 || m.requests.high > 0 || m.cluster.ID != "" {
		return errors.New("a portable snapshot has no nodes, requests or identity")
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	own := s.m
	if own.cluster.ID == "" {
		return errors.New("this cluster is not initialised yet")
	}
	if m.cluster.Level > own.cluster.Level {
		return fmt.Errorf("the snapshot is of feature level %d, and this cluster at %d: upgrade it first", m.cluster.Level, own.cluster.Level)
	}
	restores := max(own.finishSeq, m.finishSeq)/restoreEnds + 1
	if restores >= maxRestores {
		return fmt.Errorf("the snapshot or this cluster has had %d restores, which is the bound", restores-1)
	}
	outcome.UnknownHistory = !m.wasSavedBy(own)
	ledger, _ := jobLedgers.Get(m, jobLedgerKey)
	made := progress{own: own, m: m, lastTask: m.lastTask, lastJob: ledger.Last, ownHistory: !outcome.UnknownHistory}
	made.unbroken = made.ownHistory && own.continues(m)
	m.finishSeq = restores * restoreEnds
	restored := m.cluster
	m.cluster = own.cluster
	m.cluster.Settings = restored.Settings
	m.cluster.Policy = restored.Policy
	if o.KeepRevoked {
		outcome.KeptRevoked = m.dropEndedAccess(own.tables, outcome.UnknownHistory)
	}
	m.separateNamesakes(own.tables)
	m.cluster.Policy = cmp.Or(own.cluster.Policy, m.cluster.Policy)
	m.index = own.index
	since := max(0, own.now-m.now) // the time in between was nobody's in a queue
	m.now = max(m.now, own.now)
	m.lastTask = max(m.lastTask, own.lastTask)
	for _, r := range own.removed {
		m.addRemoved(r)
	}
	m.tasks.ascend(0, len(m.tasks.pages), func(t *task) bool {
		t.index = own.index // the other cluster's means nothing here
		if mine := own.tasks.get(t.id); t.state.Terminal() {
			// It has no further attempt.
		} else if mine != nil {
			t.attempt = max(t.attempt, mine.attempt)
		} else if t.id <= own.lastTask {
			t.attempt = max(t.attempt, uint32(restores*restoreAttempts))
		}
		if t.state == Queued {
			t.dueAt += since
			m.setTimer(t)
		}
		return true
	})
	if err := m.renameVolumesInWork(own.tables); err != nil {
		return err
	}
	if o.KeepEnded {
		outcome.KeptEnded = made.keepEnded()
	}
	for _, n := range own.nodeOrder {
		m.graftNode(n, own.runningByID(n))
	}
	for uint64(m.finished.n) > m.limits.FinishedKept && own.cluster.Level < Segments.Level { // or else they are archived
		m.forget(m.finished.head)
	}
	if err := m.mergeTables(own.tables); err != nil {
		return err
	}
	m.graftLingering(own)
	m.releaseWorkspaceCPUs()
	m.noteGap(own.now) // the backup may be of a cluster whose time was ahead
	return nil
}

// graftNode adds a node whose attempts are all superseded.
func (m *machine) graftNode(own *node, running []*task) {
	n := &node{
		id: own.id, tokenID: own.tokenID, registered: own.registered, draining: own.draining, lost: own.lost,
		stopping: slices.Clone(own.stopping),
	}
	n.describe(own.desc)
	for _, t := range running {
		n.stopping = append(n.stopping, m.stoppingOf(t, !t.awaitsTurn))
	}
	for _, a := range n.stopping {
		m.restoreStopping(n, a)
		t := m.tasks.get(a.Task)
		if t == nil || t.state.Terminal() {
			continue
		}
		t.attempt = max(t.attempt, a.Attempt)
		if t.ready {
			m.unline(t)
			t.ready = false
		}
		m.setTimer(t)
	}
	m.addNode(n)
}

// graftLingering lets the attempts linger that the restore has superseded. A task that the
// restore has queued again waits for them, and for one that was cancelled before.
func (m *machine) graftLingering(own *machine) {
	for _, n := range own.nodeOrder {
		for _, t := range own.runningByID(n) {
			if a, lingers := own.lingeringOf(t); lingers {
				LingeringAttempts.Put(m, a)
			}
		}
	}
	for a := range LingeringAttempts.Scan(m, "", "") {
		a.Delays = m.requeuedFor(a)
		LingeringAttempts.Put(m, a)
		t := m.tasks.get(a.Delays)
		if t == nil {
			continue
		}
		t.stopping++
		if t.id == a.Task {
			t.attempt = max(t.attempt, a.Attempt)
		}
		if t.ready {
			m.leaveLine(t)
		}
		m.setTimer(t)
	}
}

// requeuedFor returns the queued task that repeats an attempt's work, or 0. A retry
// gives a job's element a new task, so the backup may have an earlier one.
func (m *machine) requeuedFor(a LingeringAttempt) TaskID {
	for _, id := range []TaskID{a.Task, FindJobTask(m, a.Step, a.Position).ID} {
		if t := m.tasks.get(id); t != nil && t.state == Queued {
			return id
		}
	}
	return 0
}
