package fsm

import "time"

const (
	// MaxSuspension is how long a worker keeps an attempt frozen while it waits for a leader.
	MaxSuspension = 72 * time.Hour

	// RunTimerSlack is added to RunTimeoutGrace from LongWorkLevel on. Only the worker knows
	// how long an attempt has been suspended, has moved files or has kept its outputs.
	RunTimerSlack = 7 * 24 * time.Hour

	maxGrownTolerance = time.Hour
	// The least tolerance after one lost attempt. It doubles with each further one.
	firstRerunTolerance = 10 * time.Second
)

// Tolerance says how long an attempt may run without a renewal: a tenth of its age, within these bounds.
type Tolerance struct {
	Least time.Duration `cbor:"1,keyasint,omitempty"`
	Most  time.Duration `cbor:"2,keyasint,omitempty"`
}

// At returns the tolerance at an age.
func (t Tolerance) At(age time.Duration) time.Duration {
	return max(min(age/defaultLostAfterParts, t.Most), t.Least)
}

// Extension returns how much longer than the lease that is. renewedAt is State.LeaseTime as of the last renewal.
func (t Tolerance) Extension(lease time.Duration, startedAt, renewedAt int64) time.Duration {
	return max(0, t.At(durationBetween(startedAt, renewedAt))-lease)
}

// Tolerance returns what every release grants an attempt of this shape.
func (s *Shape) Tolerance() Tolerance {
	if s.LostAfter != 0 {
		return Tolerance{Least: s.LostAfter, Most: s.LostAfter}
	}
	return Tolerance{Least: s.MinLostAfter, Most: maxDefaultLostAfter}
}

// ToleranceOf returns that of a task's latest attempt. It never shrinks while the attempt
// lasts, so every later leader waits at least as long as the worker was told.
func (s *State) ToleranceOf(task *TaskView) Tolerance {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := task.Shape.Tolerance()
	if s.m.cluster.Level < LongWorkLevel || task.Shape.LostAfter != 0 {
		return t
	}
	t.Most = maxGrownTolerance
	isWorkspace := t.Least != 0 // each of its sleeps and moves counts as a lost attempt
	if task.Lost > 0 && !isWorkspace {
		const maxDoublings = 16 // more could overflow
		t.Least = min(firstRerunTolerance<<min(task.Lost-1, maxDoublings), maxDefaultLostAfter)
	}
	return t
}
