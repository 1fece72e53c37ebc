package reuse

import (
	"context"
	"slices"
	"sync"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/sandbox"
)

const (
	// maxParked is more than the ends of tasks run ahead of the starts of others.
	maxParked = 128
	// parkedFor ends a sandbox's wait: a node at rest holds nothing.
	parkedFor = time.Second
	// longTask takes a few hundred times as long as a new sandbox.
	longTask = time.Second

	// After tolerated misses in a row, an array's next tasks are not even checked. Their number
	// doubles with each further miss, up to 1<<maxDoublings.
	tolerated    = 8
	maxDoublings = 6
	// maxArrays bounds how many arrays' misses are remembered.
	maxArrays = 1024
)

// array names the tasks that may follow each other in a sandbox.
type array struct {
	namespace, owner string
	step             fsm.StepRef
	memoryBytes      uint64 // a retry may have more, and then needs a larger volume
}

// arrayOf returns false for an attempt that must have a new sandbox.
func arrayOf(a *attempt.Attempt) (array, bool) {
	spec := a.Spec
	// An array with a key states no size.
	inArray := spec.Element != nil && (spec.Element.ArraySize > 1 || spec.Items != nil)
	chosen := spec.Shape.BatchSize > 0 || spec.Shape.Unbatched // by --batch
	key := array{spec.Shape.Namespace, a.Owner, spec.Shape.Step, spec.Shape.MemoryBytes}
	// A task that reads its cgroup's totals in a used sandbox runs again, from its start and in a new one.
	repeatable := spec.Shape.OnLost != fsm.OnLostFail && !spec.Resume && a.Key.Attempt <= 1
	return key, inArray && !chosen && repeatable && spec.Runtime == "" && a.Owner != ""
}

// parked is a sandbox that waits, with what it has mounted.
type parked struct {
	array   array
	sandbox *sandbox.Parked
	volume  *sandbox.Volume // nil without one
	holds   attempt.Holds
	until   time.Time
}

func (p parked) close() {
	p.sandbox.Close()
	p.holds.Release()
}

// misses counts the tasks of an array whose sandboxes could not be parked.
type misses struct{ inARow, skip int }

// Store has the parked sandboxes of one node. The zero value is ready for use.
type Store struct {
	mu      sync.Mutex
	parked  []parked // the oldest first
	misses  map[array]misses
	readers map[array]bool // whose tasks read their cgroup's totals, and so get new sandboxes
	timer   *time.Timer    // runs while any is parked
	closed  bool
}

// Hook gives an attempt a parked sandbox of its array, and asks for one that can be parked.
// It must precede the hooks that mount the image and fill the working directory.
func (s *Store) Hook(_ context.Context, a *attempt.Attempt) error {
	key, ok := arrayOf(a)
	if !ok {
		return nil
	}
	p, worthIt := s.take(key)
	a.Sandbox.Reusable = worthIt
	if p.sandbox != nil {
		a.Sandbox.Parked, a.KeptVolume, a.Holds = p.sandbox, p.volume, p.holds
		a.Defer(p.sandbox.Close) // in case the attempt does not start
	}
	return nil
}

func (s *Store) take(key array) (_ parked, worthIt bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers[key] {
		return parked{}, false
	}
	for i, p := range slices.Backward(s.parked) { // the newest, so that those expire that are not needed
		if p.array == key {
			s.parked = slices.Delete(s.parked, i, i+1)
			return p, true
		}
	}
	m := s.misses[key]
	if m.skip == 0 {
		return parked{}, true
	}
	m.skip--
	s.misses[key] = m
	return parked{}, false
}

// Finish closes an attempt whose outputs have been stored, and parks its sandbox if it can.
func (s *Store) Finish(a *attempt.Attempt, instance sandbox.Instance) {
	box, native := instance.(*sandbox.Sandbox)
	if !native || !a.Sandbox.Reusable {
		a.Close()
		return
	}
	key, _ := arrayOf(a)
	p := parked{array: key, volume: a.Sandbox.Volume, holds: a.Holds}
	a.Holds = nil
	a.Close() // first, because its stdin may be a file on the volume
	if box.Wait().OpenedTotals {
		s.noteReader(key)
	}
	unusedVolume := a.KeptVolume != nil && a.KeptVolume != p.volume
	if box.Wait().Usage.Wall < longTask && !unusedVolume {
		p.sandbox = box.Park()
	} else {
		box.Discard()
	}
	if !s.add(p) {
		p.close()
	}
}

// add notes a miss if p has no sandbox. It reports whether it has taken p.
func (s *Store) add(p parked) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.sandbox == nil {
		s.noteMiss(p.array)
		return false
	}
	delete(s.misses, p.array)
	if s.closed || len(s.parked) == maxParked {
		return false
	}
	p.until = time.Now().Add(parkedFor)
	s.parked = append(s.parked, p)
	if s.timer == nil {
		s.timer = time.AfterFunc(parkedFor, s.expire)
	}
	return true
}

func (s *Store) noteReader(key array) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers == nil || len(s.readers) == maxArrays {
		s.readers = map[array]bool{}
	}
	s.readers[key] = true
}

func (s *Store) noteMiss(key array) {
	if s.misses == nil || len(s.misses) == maxArrays {
		s.misses = map[array]misses{}
	}
	m := s.misses[key]
	m.inARow++
	if m.inARow > tolerated {
		m.skip = 1 << min(m.inARow-tolerated, maxDoublings)
	}
	s.misses[key] = m
}

func (s *Store) expire() {
	for _, p := range s.takeExpired(time.Now()) {
		p.close()
	}
}

func (s *Store) takeExpired(now time.Time) (expired []parked) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := slices.IndexFunc(s.parked, func(p parked) bool { return p.until.After(now) })
	if first < 0 {
		expired, s.parked, s.timer = s.parked, nil, nil
		return expired
	}
	expired = slices.Clone(s.parked[:first])
	s.parked = slices.Delete(s.parked, 0, first)
	s.timer = time.AfterFunc(s.parked[0].until.Sub(now), s.expire)
	return expired
}

// Close ends the parked sandboxes, and parks no more.
func (s *Store) Close() {
	s.mu.Lock()
	all := s.parked
	s.parked, s.closed = nil, true
	if s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()
	for _, p := range all {
		p.close()
	}
}
