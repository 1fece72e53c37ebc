package lease

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/fsm"
)

// driftParts makes the leader wait 2 % longer than an extension, in case its
// clock runs faster than the worker's.
const driftParts = 50

// ErrExtended means that an unreachable worker may still be running a task.
var ErrExtended = errors.New("the node is unreachable and may still be running a task")

type attempt struct {
	task   fsm.TaskID
	number uint32
}

// extensions describes the attempts of a worker whose lease is over.
type extensions struct {
	keep        []fsm.TaskID  // may still be running
	first, last time.Duration // until the first and the last of those end
	expired     bool          // the state holds other attempts too
}

// keptExtensions also has those of completing tasks, unless the node's removal can go ahead. It requires the lock.
func (k *Keeper) keptExtensions(id fsm.NodeID, e *entry) extensions {
	x := k.extensionsOf(id, e, nil)
	leaves := e.retired && x.last <= k.cfg.Duration
	if leaves || !x.expired {
		return x
	}
	return k.extensionsOf(id, e, completingTasks(k.cfg.State, id))
}

// extensionsOf extends the tasks that may run again, and those in completing. It requires the lock.
func (k *Keeper) extensionsOf(id fsm.NodeID, e *entry, completing map[fsm.TaskID]bool) (x extensions) {
	if k.Time() == 0 {
		return x
	}
	state, overdue := k.cfg.State, k.cfg.Now().Sub(e.heard)-k.cfg.Duration
	for _, a := range slices.Concat(state.Running(id), state.Superseded(id)) {
		var left time.Duration
		mayOverlap := state.MayRunAgain(a.Task) || completing[a.Task]
		if t, ok := state.Task(a.Task); ok && mayOverlap && t.EarlyOn == "" && !e.ended[attempt{a.Task, a.Attempt}] {
			if d := state.ToleranceOf(t).Extension(k.cfg.Duration, t.StartedAt, e.leaseTime); d > 0 {
				left = d + d/driftParts - overdue
			}
		}
		if left <= 0 {
			x.expired = true
			continue
		}
		if x.keep == nil || left < x.first {
			x.first = left
		}
		x.keep, x.last = append(x.keep, a.Task), max(x.last, left)
	}
	return x
}

func (x extensions) err() error {
	return fmt.Errorf("%w: wait up to %v, cancel %v, or, if the node is switched off, run holdfast nodes declare-dead. "+
		"A task that is cancelled may run on for that long", ErrExtended, x.last.Truncate(time.Second)+time.Second, x.keep[:min(len(x.keep), 10)])
}

// Time returns the value from which a worker computes its extensions. Read it
// before Heard, so that the keeper never records an earlier one.
func (k *Keeper) Time() int64 {
	if k.cfg.State == nil {
		return 0
	}
	return k.cfg.State.LeaseTime()
}

// Retiring reports whether a worker must give up its attempts for its removal.
func (k *Keeper) Retiring(node fsm.NodeID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	e := k.entries[node]
	return e != nil && e.retired
}

// Ended records that an attempt no longer runs on a retiring worker, which has
// no session to report it in. Its extension then does not delay the removal.
func (k *Keeper) Ended(node fsm.NodeID, incarnation uint64, task fsm.TaskID, number uint32) {
	k.mu.Lock()
	defer k.mu.Unlock()
	e := k.entries[node]
	if e == nil || !e.retired || e.incarnation != incarnation || k.cfg.State == nil {
		return
	}
	if t, ok := k.cfg.State.Task(task); ok && t.Node == node && t.Attempt == number {
		if e.ended == nil {
			e.ended = map[attempt]bool{}
		}
		e.ended[attempt{task, number}] = true
	}
}
