package fsm

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// minSetBack keeps a repeated or delayed SetTime from ending every session again.
const minSetBack = 30 * time.Second

// SetTime sets the state's time. Setting it back revives no credential, repeats no
// tick of a schedule, and leaves every timer at least the time that it had left. For forward, see leap.
type SetTime struct {
	To int64 `cbor:"1,keyasint"` // Unix ns
}

func (c *SetTime) validate() error {
	if c.To <= 0 {
		return errors.New("the time must be after 1970")
	}
	return nil
}

// CmdSetTime applies a SetTime.
var CmdSetTime = DefineCommand(57, "set_time", clocks.Level, func(tx *Tx, c *SetTime) Result {
	r := rewind{tx: tx, from: tx.now, to: c.To}
	if r.distance() < int64(minSetBack) {
		tx.leap(c.To)
		return Result{}
	}
	tx.now = c.To
	r.clock()
	r.schedules() // reads the jobs' times as they were
	r.jobs()
	r.credentials()
	r.workspaces()
	r.alerts()
	r.records()
	r.tasks()
	return Result{}
})

// rewind moves the stored times that decide something when the state's time goes back.
// Those that only identify a thing or tell its history stay.
type rewind struct {
	tx       *Tx
	from, to int64
}

func (r rewind) distance() int64 { return r.from - r.to }

// past moves the times of events out of the new future, and reports whether it moved any.
// They go into the last second, in their order: it says, for one, whether a token is of
// the present user of a name.
func (r rewind) past(times ...*int64) (moved bool) {
	const window = int64(time.Second)
	start := r.to - window
	scale := (r.from-start)/window + 1
	for _, t := range times {
		if *t > start {
			*t = min(start+(*t-start)/scale, r.to)
			moved = true
		}
	}
	return moved
}

// expiry returns the new end of a credential. One that has ended stays so, and one that
// was issued in the new future keeps the time that it had left. 0 stays 0.
func (r rewind) expiry(issued, ends int64) int64 {
	switch {
	case ends <= r.from:
		return min(ends, r.to)
	case issued > r.to:
		return ends - r.distance()
	}
	return ends
}

// rewrite stores the rows for which change returns true.
func rewrite[Row any](tx *Tx, table *Table[Row], change func(*Row) bool) {
	for row := range table.Scan(tx, "", "") {
		if changed := change(&row); changed {
			table.Put(tx, row)
		}
	}
}

// clock keeps holding deletions for what remains of a gap.
func (r rewind) clock() {
	old := ClockOf(r.tx)
	clocks.Put(r.tx, Clock{SetBack: old.SetBack + time.Duration(r.distance())})
	if old.Held() {
		r.tx.noteGap(old.GapFrom)
	}
}

func (r rewind) credentials() {
	// Access tokens are not stored, so only the end of their sessions keeps expired ones refused.
	for s := range Sessions.Scan(r.tx, "", "") {
		Sessions.Delete(r.tx, s.ID)
	}
	rewrite(r.tx, tokens, r.token)
	r.tx.changes = append(r.tx.changes, Change{Kind: ChangeToken})
	rewrite(r.tx, Users, func(u *User) bool {
		if u.Invitation != nil {
			invitation := *u.Invitation
			invitation.Expires = r.expiry(u.CreatedAt, invitation.Expires)
			u.Invitation = &invitation
		}
		r.past(&u.CreatedAt)
		return true
	})
	rewrite(r.tx, Lockouts, func(l *Lockout) bool {
		l.Until -= r.distance()
		return true
	})
}

func (r rewind) token(t *storedToken) bool {
	var rotation TokenRotation
	if t.Rotation != nil {
		rotation = *t.Rotation
	}
	rotation.PreviousUntil = r.expiry(rotation.At, rotation.PreviousUntil)
	view := TokenView(*t)
	if due := view.RotationDue(); due != 0 && due <= r.from { // it stays as overdue as it is
		rotation.At = cmp.Or(rotation.At, t.CreatedAt) - r.distance()
	}
	t.Expires = r.expiry(t.CreatedAt, t.Expires)
	r.past(&t.CreatedAt, &rotation.At)
	if rotation.At != 0 {
		t.Rotation = &rotation
	}
	return true
}

func (r rewind) workspaces() {
	rewrite(r.tx, WorkspaceStates, func(s *WorkspaceState) bool {
		// An older workspace may have got its deadline while the time was still right.
		w, _ := Workspaces.Get(r.tx, WorkspaceStates.Key(*s))
		if w.CreatedAt > r.to && s.Deadline != 0 {
			s.Deadline -= r.distance()
			s.WaitingSince = max(0, s.WaitingSince-r.distance())
		}
		r.past(&s.AwaySince, &s.EvictedAt, &s.WaitingSince, &s.Rollback.SavedAt)
		return true
	})
	rewrite(r.tx, Workspaces, func(w *Workspace) bool { return r.past(&w.CreatedAt, &w.SavedAt, &w.ResumedFrom) })
	rewrite(r.tx, WorkspaceSaves, func(s *WorkspaceSave) bool { return r.past(&s.CreatedAt) })
	rewrite(r.tx, Volumes, func(v *Volume) bool {
		v.History = slices.Clone(v.History)
		for i := range v.History {
			r.past(&v.History[i].ReplacedAt)
		}
		return true
	})
	rewrite(r.tx, Templates, func(t *Template) bool { return r.past(&t.CreatedAt) })
}

// alerts get new keys, since one in the future would suppress its successors as duplicates.
func (r rewind) alerts() {
	all := Alerts.List(r.tx, "")
	for _, a := range all {
		Alerts.Delete(r.tx, a.ID())
	}
	var last int64
	for _, a := range all {
		r.past(&a.At)
		a.At = max(a.At, last+1)
		last = a.At
		a.Deliveries = slices.Clone(a.Deliveries)
		for i := range a.Deliveries {
			r.past(&a.Deliveries[i].RetryAt)
		}
		Alerts.Put(r.tx, a)
	}
}

func (r rewind) records() {
	rewrite(r.tx, AwaitedChunks, func(c *AwaitedChunk) bool { return r.past(&c.Since) })
	rewrite(r.tx, Blobs, func(b *Blob) bool { return r.past(&b.UsedAt) })
	rewrite(r.tx, Checkpoints, func(c *Checkpoint) bool { return r.past(&c.At) })
	rewrite(r.tx, Grades, func(g *Grade) bool { return r.past(&g.StartedAt) })
	rewrite(r.tx, Images, func(i *ImportedImage) bool { return r.past(&i.ImportedAt) })
	rewrite(r.tx, Keyring, func(k *Key) bool { return r.past(&k.CreatedAt, &k.RetiredAt) })
	rewrite(r.tx, NodeNotes, func(n *NodeNote) bool { return r.past(&n.LostAt) })
	rewrite(r.tx, preemptors, func(p *preemptor) bool { return r.past(&p.PreemptedAt, &p.CancelledAt) })
	rewrite(r.tx, recalls, func(c *storedRecall) bool { return r.past(&c.PreemptedAt) })
	rewrite(r.tx, Prunings, func(p *Pruning) bool { return r.past(&p.Before) })
	rewrite(r.tx, Secrets, func(s *StoredSecret) bool { return r.past(&s.LastUsedAt) })
	rewrite(r.tx, Segments, func(s *Segment) bool { return r.past(&s.FinishedAt, &s.StoredAt) })
	rewrite(r.tx, StoredFiles, func(f *TaskFiles) bool { return r.past(&f.StoredAt) })
	rewrite(r.tx, TokenUsages, func(u *TokenUsage) bool { return r.past(&u.LastUsed) })
}

func (r rewind) jobs() {
	rewrite(r.tx, Jobs, func(j *Job) bool {
		r.past(&j.SubmittedAt, &j.FinishedAt)
		j.Steps = slices.Clone(j.Steps)
		for i := range j.Steps {
			failing := slices.Clone(j.Steps[i].Failing)
			for n := range failing {
				r.past(&failing[n].LastAt)
			}
			j.Steps[i].Failing = failing
		}
		return true
	})
}

func (r rewind) tasks() {
	m := r.tx
	for _, n := range m.nodeOrder {
		n.batches = slices.Clone(n.batches) // snapshots share them
		for i := range n.batches {
			n.batches[i].Since -= r.distance()
		}
	}
	m.tasks.ascend(0, len(m.tasks.pages), func(t *task) bool {
		m.touch(t)
		r.past(&t.submittedAt, &t.finishedAt)
		if t.state == Running {
			// It keeps its age, from which its worker has computed the extension of its lease.
			t.startedAt -= r.distance()
		} else {
			r.past(&t.startedAt)
		}
		if t.dueAt > r.to {
			t.dueAt -= r.distance()
		}
		m.setTimer(t)
		return true
	})
}

func (r rewind) schedules() {
	firstTicks, complete := r.firstFutureTicks()
	rewrite(r.tx, Schedules, func(s *Schedule) bool {
		first, ran := firstTicks[s.Key()]
		if s.LastAt > r.to && (ran || !complete) {
			first = max(first, r.to)
			if s.RanTo > r.to { // from an earlier rewind
				first = min(first, s.RanFrom)
			}
			s.RanFrom, s.RanTo = first, max(s.RanTo, s.LastAt)
		}
		if s.NextAt > r.to {
			s.ReplanAfter = r.to
		}
		r.past(&s.CreatedAt, &s.LastAt)
		return true
	})
}

// firstFutureTicks returns, by schedule, the first tick in the new future that has a job,
// or 0 if a deleted job may have had an earlier one. complete says that no job of that
// time has been deleted, which shows because job IDs are consecutive.
func (r rewind) firstFutureTicks() (ticks map[string]int64, complete bool) {
	ticks, complete = map[string]int64{}, true
	var last JobID
	for _, j := range slices.Backward(Jobs.List(r.tx, "")) { // oldest first
		complete = j.SubmittedAt <= r.to || complete && j.ID == last+1
		last = j.ID
		key := j.Plan.Namespace + "/" + j.Schedule
		if _, seen := ticks[key]; seen || min(j.SubmittedAt, j.ScheduledAt) <= r.to {
			continue
		}
		ticks[key] = 0
		if complete {
			ticks[key] = j.ScheduledAt
		}
	}
	all, _ := jobLedgers.Get(r.tx, jobLedgerKey)
	return ticks, complete && last == all.Last
}

// leap sets the state's time forward. The time that it skips has not passed for tasks and
// running workspaces, so their deadlines move with it. Credentials and stored data do age.
func (m *machine) leap(to int64) {
	from := m.now
	m.advanceTime(to)
	if to <= from || m.cluster.Level < LeapLevel {
		return
	}
	skip := func(times ...*int64) (moved bool) {
		for _, t := range times {
			if *t != 0 {
				*t += to - from
				moved = true
			}
		}
		return moved
	}
	rewrite(m, WorkspaceStates, func(s *WorkspaceState) bool {
		w, _ := m.findWorkspace(WorkspaceStates.Key(*s))
		running := !w.Ended() || s.SleptByNode && w.Asleep()
		return running && skip(&s.Deadline, &s.WaitingSince, &s.AwaySince)
	})
	// These bound the wait for a node that has unsaved changes.
	rewrite(m, Volumes, func(v *Volume) bool { return skip(&v.AwaySince) })
	rewrite(m, NodeNotes, func(n *NodeNote) bool { return skip(&n.LostAt, &n.MoveAt) })
	m.tasks.ascend(0, len(m.tasks.pages), func(t *task) bool {
		if t.state.Terminal() {
			return true
		}
		m.touch(t)
		if t.state == Running {
			t.dueAt = t.runTimerStart(m.cluster.Level)
		}
		skip(&t.dueAt)
		m.setTimer(t)
		return true
	})
}
