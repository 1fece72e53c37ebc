package outputs

import (
	"slices"
	"time"

	"holdfast/fsm"
)

// A file costs a short task a tenth of its time, and is never read if the task succeeds and its result has
// all of its output. So a recorder can hold so short an output in memory. The store serves it from there until
// the result has arrived everywhere, and writes it only if Persist is called.

const (
	heldFor = 30 * time.Second
	// maxHeld outputs take at most 32 MiB.
	maxHeld = 8192
)

// heldOutput is a stream that has no file yet.
type heldOutput struct {
	allowed bool
	stream  Stream
	bytes   []byte
	since   time.Time // of Finish
}

// HoldShort implements worker.Output.
func (r *recorder) HoldShort() { r.held.allowed = true }

// hold reports whether it has taken p. Otherwise it has written all that it had. The caller holds mu.
func (r *recorder) hold(stream Stream, p []byte) bool {
	h := &r.held
	sameStream := len(h.bytes) == 0 || h.stream == stream
	if h.allowed && sameStream && len(h.bytes)+len(p) <= tailBytes {
		h.stream, h.bytes = stream, append(h.bytes, p...)
		r.kept[stream] += int64(len(p))
		return true
	}
	r.writeHeld()
	return false
}

// writeHeld ends the holding. The caller holds mu.
func (r *recorder) writeHeld() {
	if !r.held.allowed {
		return
	}
	r.held.allowed = false
	r.kept[r.held.stream] -= int64(len(r.held.bytes))
	r.keep(r.held.stream, r.held.bytes)
}

// heldStream returns a stream of a finished attempt whose output has no file.
func (r *recorder) heldStream(stream Stream) (_ []byte, held bool) {
	if r == nil {
		return nil, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.finished || !r.held.allowed || r.held.stream != stream {
		return nil, false
	}
	return r.held.bytes, true
}

// addHeld requires mu.
func (s *Store) addHeld(r *recorder) {
	r.held.since = s.cfg.Now()
	s.held[r.name] = r
	s.heldOrder = append(s.heldOrder, r)
}

// sweepHeld requires mu.
func (s *Store) sweepHeld() {
	now := s.cfg.Now()
	kept := slices.IndexFunc(s.heldOrder, func(r *recorder) bool { return now.Sub(r.held.since) < heldFor })
	if kept < 0 {
		kept = len(s.heldOrder)
	}
	kept = max(kept, len(s.heldOrder)-maxHeld)
	for _, r := range s.heldOrder[:kept] {
		delete(s.held, r.name)
	}
	clear(s.heldOrder[:kept])
	s.heldOrder = s.heldOrder[kept:]
}

// Persist implements worker.Outputs.
func (s *Store) Persist(task fsm.TaskID, attempt uint32) {
	s.mu.Lock()
	r := s.held[name{task, attempt}]
	s.mu.Unlock()
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.held.allowed {
		return
	}
	r.account = nil // Finish has closed it
	r.writeHeld()
	r.closeFiles()
	s.done(r, r.written, 0, false)
}
