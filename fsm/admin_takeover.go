package fsm

// This file holds the work of a restored backup, because the original cluster may still run it, and releases it.

// holdRestoredWork ends a restore. All unfinished work, schedules and workspaces are the backup's.
func (m *machine) holdRestoredWork() {
	for a := range activeJobs.Scan(m, "", "") {
		j, _ := Jobs.Get(m, a.ID.Key())
		once := false
		for i, step := range j.Plan.Steps {
			once = once || !j.Steps[i].State.Terminal() && step.mustNotRepeat(m.cluster.Level)
		}
		Holds.Put(m, HeldWork{Namespace: a.Namespace, Kind: HeldJob, Name: a.ID.String(), Once: once})
	}
	for s := range Schedules.Scan(m, "", "") {
		Holds.Put(m, HeldWork{Namespace: s.Plan.Namespace, Kind: HeldSchedule, Name: s.Name})
	}
	for w := range Workspaces.Scan(m, "", "") {
		Holds.Put(m, HeldWork{Namespace: w.Namespace, Kind: HeldWorkspace, Name: w.Name})
	}
	m.tasks.ascend(0, len(m.tasks.pages), func(t *task) bool {
		if t.state.Terminal() {
			return true
		}
		if h := holdFor(m, t.id, &t.shape.Shape, t.spec); h.Kind != HeldJob {
			h.Once = mustNotRepeatAt(m.cluster.Level, &t.shape.Shape, t.spec)
			Holds.Put(m, h)
		}
		if t.ready {
			m.leaveLine(t)
			t.waited += max(0, m.now-t.dueAt)
			t.dueAt = m.now
		}
		m.setTimer(t)
		return true
	})
}

// TakeOver says that the cluster replaces the one whose backup it was restored from.
type TakeOver struct{}

// CmdTakeOver releases the held work that may be repeated. Result.Count is the number of pieces.
var CmdTakeOver = DefineCommand(60, "take_over", HeldWorkLevel, func(tx *Tx, _ *TakeOver) (r Result) {
	if !AwaitsTakeOver(tx) {
		return r
	}
	last, _ := LastRestoration(tx)
	last.TakenOverAt = max(tx.Now(), 1)
	restorations.Put(tx, last)
	for h := range Holds.Scan(tx, "", "") {
		if !h.Once {
			tx.releaseHeld(h)
			r.Count++
		}
	}
	return r
})

// ReleaseHeld lets one piece of restored work run.
type ReleaseHeld struct {
	Key string `cbor:"1,keyasint"`
}

func (c *ReleaseHeld) validate() error { return validateText("key", c.Key, 1, 2*maxNameBytes) }

// CmdReleaseHeld applies a ReleaseHeld. It does nothing to work that is not held.
var CmdReleaseHeld = DefineCommand(61, "release_held", HeldWorkLevel, func(tx *Tx, c *ReleaseHeld) Result {
	if h, held := Holds.Get(tx, c.Key); held {
		tx.releaseHeld(h)
	}
	return Result{}
})

func (m *machine) releaseHeld(h HeldWork) {
	Holds.Delete(m, h.Key())
	switch h.Kind {
	case HeldTask:
		id, _ := ParseTaskID(h.Name) // the restore has formatted it
		m.resumeHeldTask(id)
	case HeldWorkspace:
		w, _ := Workspaces.Get(m, h.Namespace+"/"+h.Name)
		m.resumeHeldTask(w.Task)
	case HeldJob:
		id, _ := ParseJobID(h.Name) // likewise
		j, _ := Jobs.Get(m, id.Key())
		for step := range j.Steps {
			for _, element := range JobTasks(m, StepRef{id, step}, 0) {
				if element.End == 0 {
					m.resumeHeldTask(element.ID)
				}
			}
		}
	}
}

// OwnerOfHeld returns the principal who owns a piece of held work now.
func (s *State) OwnerOfHeld(h HeldWork) string {
	switch h.Kind {
	case HeldJob:
		id, _ := ParseJobID(h.Name) // the restore has formatted it
		j, _ := Jobs.Get(s, id.Key())
		return j.Owner
	case HeldSchedule:
		schedule, _ := Schedules.Get(s, h.Namespace+"/"+h.Name)
		return schedule.Owner
	case HeldWorkspace:
		w, _ := Workspaces.Get(s, h.Namespace+"/"+h.Name)
		return w.Owner
	}
	id, _ := ParseTaskID(h.Name) // likewise
	if t, found := s.Task(id); found {
		return t.Owner
	}
	return ""
}
