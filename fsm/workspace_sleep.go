package fsm

import (
	"errors"
	"time"
)

// Asleep reports whether the workspace has stopped, and its processes carry on at its next start.
func (r WorkspaceRecord) Asleep() bool { return r.Ended() && r.ResumableImage() != "" }

// WakesOnRequest reports whether a request to a port starts the stopped workspace at a time, in
// Unix nanoseconds. One that its node put to sleep counts as running until its deadline.
func (r WorkspaceRecord) WakesOnRequest(now int64) bool {
	expired := r.Expired(now)
	if expired && r.State.DeleteAtDeadline {
		return false
	}
	return r.State.AutoResume || r.State.SleptByNode && r.Asleep() && !expired
}

// WorkspaceNeeds is what the scheduler weighs for a queued workspace, besides its shape and ContentOf.
type WorkspaceNeeds struct {
	Home   NodeID // has its working copy, or is where the leader resumes it
	Pinned bool   // it starts nowhere else
	Left   NodeID // has ended or given up its previous attempt

	ImageBytes int64     // of the memory image that it starts from
	Saved      []Content // its save and that image
}

// WorkspaceNeeds returns the needs of a durable workspace's task.
func (s *State) WorkspaceNeeds(id TaskID) (needs WorkspaceNeeds) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.m.tasks.get(id)
	if t == nil {
		return needs
	}
	w := s.m.workspaceOf(t)
	needs.Left = t.last
	if !w.State.InMemory {
		needs.Home = w.Home.ID
		needs.Pinned = w.placement(true) == placeAtHome
	}
	if w.Resuming() && t.attempt == 0 {
		needs.Home = w.State.ResumeOn
		needs.Pinned = true
	}
	files, _ := Blobs.Get(s.m, w.Namespace+"/"+w.Blob)
	image, _ := Blobs.Get(s.m, w.Namespace+"/"+w.ResumableImage())
	needs.ImageBytes = image.Size
	for _, b := range []Blob{files, image} {
		if b.Size >= minContentBytes {
			needs.Saved = append(needs.Saved, Content{b.Key(), b.Size})
		}
	}
	return needs
}

// A deadline moves by at most this much for one wait, so that a workspace which can never run
// still expires.
const (
	maxStartCredit     = 15 * time.Minute
	maxSuspendedCredit = 24 * time.Hour
)

// Suspension describes a workspace that its node stopped for lack of memory or disk space,
// while it had processes or sessions.
type Suspension struct {
	MemoryBytes int64         `cbor:"1,keyasint,omitempty"` // that it held; never 0
	DiskBytes   int64         `cbor:"2,keyasint,omitempty"` // that a node must have free to resume it
	IdleFor     time.Duration `cbor:"3,keyasint,omitempty"` // 0 if it was at work
}

func (s Suspension) validate() error {
	if min(s.MemoryBytes, s.DiskBytes, int64(s.IdleFor)) < 0 || max(s.MemoryBytes, s.DiskBytes) > maxDiskBytes || s.IdleFor > MaxDuration {
		return errors.New("a figure of the suspension is out of range")
	}
	return nil
}

// Suspended reports whether the workspace waits for the leader to resume it. It has since SavedAt.
func (r WorkspaceRecord) Suspended() bool {
	return r.State.Suspension != Suspension{} && r.State.SleptByNode && r.Asleep() && r.State.FormerOwner == ""
}

// Resuming reports whether the leader has given a suspended workspace a task, which has yet to open its files.
func (r WorkspaceRecord) Resuming() bool {
	return r.State.ResumeOn != "" && !r.Ended() && r.State.CopyTask != r.Task
}

// DeadlineAt returns the workspace's deadline as of a time, or 0. It moves while the workspace
// starts or is suspended.
func (r WorkspaceRecord) DeadlineAt(now int64) int64 {
	since := r.State.WaitingSince
	if since == 0 || r.State.Deadline <= since {
		return r.State.Deadline
	}
	var limit time.Duration
	switch {
	case r.Suspended() || r.Resuming():
		limit = maxSuspendedCredit
	case !r.Ended():
		limit = maxStartCredit
	}
	return r.State.Deadline + min(max(now-since, 0), int64(limit))
}

// Expired reports whether the workspace's deadline has passed at a time.
func (r WorkspaceRecord) Expired(now int64) bool {
	deadline := r.DeadlineAt(now)
	return deadline != 0 && deadline <= now
}

// beginWait stops the workspace's time to live from passing.
func (w *WorkspaceState) beginWait(level uint32, now int64) {
	if level >= SuspendLevel && w.WaitingSince == 0 {
		w.WaitingSince = now
	}
}

// endWait adds the time since beginWait to the deadline.
func (r WorkspaceRecord) endWait(now int64) WorkspaceRecord {
	r.State.Deadline = r.DeadlineAt(now)
	r.State.WaitingSince = 0
	return r
}

// WithdrawResume takes back the task of a workspace that is Resuming.
type WithdrawResume struct {
	Key  string `cbor:"1,keyasint"`
	Task TaskID `cbor:"2,keyasint"`
}

func (c *WithdrawResume) validate() error { return validateText("key", c.Key, 1, 2*maxNameBytes) }

// CmdWithdrawResume leaves the workspace suspended as before. Unlike a cancellation it cannot
// cost processes, because it does nothing once they may run.
var CmdWithdrawResume = DefineCommand(70, "withdraw_resume", SuspendLevel, func(tx *Tx, c *WithdrawResume) Result {
	w, _ := tx.findWorkspace(c.Key)
	if w.Task != c.Task || !w.Resuming() {
		return Result{}
	}
	w.State.SleptByNode = true
	tx.putWorkspace(w)
	return tx.applyCancel(&Cancel{Tasks: []TaskID{c.Task}})
})
