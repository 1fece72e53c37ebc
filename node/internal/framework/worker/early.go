package worker

import (
	"slices"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker/protocol"
)

// An early attempt comes with a ticket instead of a reservation. It may start only in the reservation of a
// sibling that has succeeded, and only until that success is reported: the report either names the attempt
// that runs there by then, or frees the reservation. So the leader never gives away what is in use here.
//
// All methods of Worker in this file require mu.

const (
	// earlyTick is how long successes wait to share a commit while early attempts follow them.
	earlyTick = 100 * time.Millisecond
	// Early attempts go back to the leader if nothing of their step has started here for stalledAfter.
	stalledAfter = 200 * time.Millisecond
	// maxEarlyWait bounds for how long early attempts can keep other work from their reservations.
	maxEarlyWait = time.Second
)

// earliness is an attempt's part in this.
type earliness struct {
	ticket     uint64 // zero unless the leader takes the attempt for queued
	arrivedAt  time.Time
	launchedAt time.Time
	slot       *slot      // nil until it has taken one, or has succeeded
	next       fsm.TaskID // see passSlotOn
	returned   bool
}

// slot is a reservation that passes from one sibling to the next.
type slot struct {
	holder  *attempt // has it as far as the leader knows, or will know from the reports sent
	current *attempt // runs in it, or nil
}

// adoptTicket takes what a repeated assignment says about an early attempt.
func (w *Worker) adoptTicket(a *attempt, item *protocol.Assignment) {
	if a.ticket == 0 {
		return
	}
	a.ticket, a.startedAt = item.Ticket, item.StartedAt
	if a.phase == waiting {
		w.startWaiting()
	}
}

// idleSlotFor returns an index of idleSlots, or -1.
func (w *Worker) idleSlotFor(a *attempt) int {
	return slices.IndexFunc(w.idleSlots, func(s *slot) bool { return s.holder.isSiblingOf(a) && s.holder.demand() == a.demand() })
}

func (w *Worker) takeSlot(a *attempt) {
	at := w.idleSlotFor(a)
	a.slot = w.idleSlots[at]
	a.slot.current = a
	w.idleSlots = slices.Delete(w.idleSlots, at, at+1)
}

// leaveSlot follows the end of an attempt's turn. Only after a success may another have the reservation.
func (w *Worker) leaveSlot(a *attempt, succeeded bool) {
	if a.slot != nil {
		a.slot.current = nil
	}
	if !succeeded || !a.hasStep() {
		return
	}
	if a.slot == nil {
		a.slot = &slot{holder: a}
	}
	w.idleSlots = append(w.idleSlots, a.slot)
}

// passSlotOn is called when an attempt's end is sent. It returns the task that has its reservation
// from then on, or 0, and the same for a repeated report.
func (w *Worker) passSlotOn(a *attempt) fsm.TaskID {
	s := a.slot
	if s == nil || s.holder != a {
		return a.next
	}
	w.idleSlots = slices.DeleteFunc(w.idleSlots, func(idle *slot) bool { return idle == s })
	s.holder = s.current
	if s.current != nil {
		a.next = s.current.key.Task
	}
	return a.next
}

// earlyTasksGoOn reports whether a success can wait for the next tick. It cannot once half of the
// early attempts are used up, because the leader sends more in response.
func (w *Worker) earlyTasksGoOn(a *attempt) bool {
	return w.earlyTimer != nil && a.slot != nil && a.slot.current != nil && len(w.queue) > len(w.unreported)
}

// noteReturn forgets an early attempt, whose number may come again.
func (w *Worker) noteReturn(a *attempt) {
	a.returned = true
	w.returned[a.key] = a
	delete(w.attempts, a.key)
	w.started.undo(a.key)
}

// isReturningSiblings reports whether an attempt would overtake some that are on their way back.
func (w *Worker) isReturningSiblings(a *attempt) bool {
	for _, returned := range w.returned {
		if returned.isSiblingOf(a) {
			return true
		}
	}
	return false
}

// returnEarly gives back the waiting early attempts that match.
func (w *Worker) returnEarly(why string, match func(*attempt) bool) {
	for _, a := range w.queue {
		if a.ticket != 0 && match(a) {
			w.giveBack(a, why)
		}
	}
	w.dropEnded()
}

// returnSiblings lets the leader decide what follows a failure, which may end the job.
func (w *Worker) returnSiblings(failed *attempt) {
	w.returnEarly("another task of its array did not succeed", failed.isSiblingOf)
}

// watchEarly ticks for as long as early attempts wait.
func (w *Worker) watchEarly() {
	if w.earlyTimer != nil {
		return
	}
	w.earlyTimer = time.AfterFunc(earlyTick, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.earlyTimer = nil
		w.returnOverdue()
		w.releaseReports()
		if slices.ContainsFunc(w.queue, func(a *attempt) bool { return a.ticket != 0 }) {
			w.watchEarly()
		}
	})
}

func (w *Worker) returnOverdue() {
	now := w.cfg.Now()
	moving := map[fsm.StepRef]bool{}
	for _, a := range w.live {
		if now.Sub(a.launchedAt) < stalledAfter {
			moving[a.spec.Shape.Step] = true
		}
	}
	w.returnEarly("the tasks before it took longer than expected", func(a *attempt) bool {
		return !moving[a.spec.Shape.Step] || now.Sub(a.arrivedAt) >= maxEarlyWait
	})
}

// releaseReports ends the wait of the successes outside batches.
func (w *Worker) releaseReports() {
	for _, a := range w.unreported {
		if a.hasStep() {
			a.deferred = false
		}
	}
	poke(w.reportReady)
}
