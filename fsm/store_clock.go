package fsm

import "time"

// LongGap is the least step of the state's time that may come from a wrong clock and
// holds deletions. A leader writes much more often, also in an idle cluster.
const LongGap = time.Hour

// Clock records where the state's time has not simply passed.
type Clock struct {
	// SetBack is by how much CmdSetTime has set the time back in all. The state's time is
	// a batch's stamp minus this. Stamps thus never fall, and a leader that has yet to
	// apply the command cannot undo it.
	SetBack time.Duration `cbor:"1,keyasint,omitempty"`
	// GapFrom and GapTo span the long gaps that nobody has accepted yet.
	GapFrom int64 `cbor:"2,keyasint,omitempty"`
	GapTo   int64 `cbor:"3,keyasint,omitempty"`
}

// Held reports whether deletions for age wait until a gap is accepted.
func (c Clock) Held() bool { return c.GapTo != 0 }

const clockKey = "clock"

var clocks = DefineTable(Table[Clock]{Name: "clock", Section: 56, Level: 6, Backup: BackupOmit, Key: func(Clock) string { return clockKey }})

// ClockOf returns a state's Clock.
func ClockOf(r Reader) Clock {
	c, _ := clocks.Get(r, clockKey)
	return c
}

// LastStamp returns the state's time as a batch's stamp, and Clock.SetBack.
func (s *State) LastStamp() (stamp int64, setBack time.Duration) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	setBack = ClockOf(s.m).SetBack
	return s.m.now + int64(setBack), setBack
}

// advanceTime moves the state's time forward, unless it is there already.
func (m *machine) advanceTime(to int64) {
	from := m.now
	m.now = max(from, to)
	m.noteGap(from)
}

// noteGap holds deletions if the state's time has just made a long step.
func (m *machine) noteGap(from int64) {
	if m.now-from <= int64(LongGap) || m.cluster.Level < clocks.Level {
		return
	}
	c := ClockOf(m)
	if !c.Held() {
		c.GapFrom = from
	}
	c.GapTo = m.now
	clocks.Put(m, c)
}

// AgeTime returns the time by which to judge whether something is old enough to be
// deleted. That is now, or the start of a long gap that has not been accepted.
func (s *State) AgeTime(now int64) int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.ageTime(now)
}

func (m *machine) ageTime(now int64) int64 {
	if c := ClockOf(m); c.Held() {
		return min(now, c.GapFrom)
	}
	if now-m.now > int64(LongGap) { // no batch has recorded this gap yet
		return m.now
	}
	return now
}

// AcceptGap lets deletions for age go on.
type AcceptGap struct {
	GapTo int64 `cbor:"1,keyasint"` // tells the gap from a later one
}

// CmdAcceptGap applies an AcceptGap.
var CmdAcceptGap = DefineCommand(56, "accept_gap", clocks.Level, func(tx *Tx, a *AcceptGap) Result {
	c := ClockOf(tx)
	if c.Held() && c.GapTo != a.GapTo {
		return refuse(CodeConflict, "the cluster's time has jumped again: check it with holdfast cluster clock")
	}
	clocks.Put(tx, Clock{SetBack: c.SetBack})
	return Result{}
})
