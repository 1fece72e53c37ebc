package worker

import (
	"context"
	"slices"
	"time"

	"holdfast/fsm"
)

// maxDeliveries is how many attempts of a batch may have given up their turn with a result
// that is still in the node's memory. maxEarlyDeliveries is the same for a step outside batches.
const (
	maxDeliveries      = 32
	maxEarlyDeliveries = 128
)

// deliveryWait is how long a failure waits for them.
const deliveryWait = 2 * time.Second

// Delivery stores a result that needs its sandbox no longer, and changes the exit if it cannot.
// Until it returns, the attempt is neither ended nor reported. ctx ends if the attempt is killed.
// It may wait a moment to share its work with others, until awaited is closed.
type Delivery func(ctx context.Context, exit *Exit, awaited <-chan struct{})

// deliver runs an exit's Delivery, beside the next attempt in its reservation if it can.
func (w *Worker) deliver(ctx context.Context, a *attempt, exit *Exit) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	awaited, hurry := context.WithCancel(ctx)
	defer hurry()
	w.mu.Lock()
	a.sandbox = delivering{cancel}
	if a.killed() {
		cancel()
	}
	a.hurry = hurry
	goesOn := w.mayHandOver(a)
	if goesOn {
		w.handOver(a)
	} else {
		hurry()
	}
	w.mu.Unlock()
	w.endTurn(a)

	began := w.cfg.Now()
	exit.Deliver(ctx, exit, awaited.Done())
	if !goesOn {
		exit.StoreTime += w.cfg.Now().Sub(began)
	}
}

// awaitDeliveries lets the earlier results of a batch or step be reported before a failure, which may cancel their job.
func (w *Worker) awaitDeliveries(ctx context.Context, failed *attempt) {
	ctx, cancel := context.WithTimeout(ctx, deliveryWait)
	defer cancel()
	_ = w.await(ctx, func() bool {
		w.returnSiblings(failed)
		pending := w.handedOver(failed)
		for _, a := range pending {
			a.hurry()
		}
		return len(pending) == 0
	})
}

// takesTurnsWith reports whether two attempts are in one batch, or are siblings.
func (a *attempt) takesTurnsWith(other *attempt) bool {
	return a.batch != nil && a.batch == other.batch || a.isSiblingOf(other)
}

// handedOver returns the attempts that came before one, and have yet to store their results. The caller holds mu.
func (w *Worker) handedOver(later *attempt) (pending []*attempt) {
	for _, a := range w.live {
		if a.takesTurnsWith(later) && !a.handedOverAt.IsZero() {
			pending = append(pending, a)
		}
	}
	return pending
}

// mayHandOver is false while results pile up, which stops the batch. The caller holds mu, as for handOver.
func (w *Worker) mayHandOver(a *attempt) bool {
	if a.forced != fsm.EndNone {
		return false
	}
	pending := w.handedOver(a)
	failing := slices.ContainsFunc(pending, func(earlier *attempt) bool { return earlier.keeping })
	limit := maxDeliveries
	if a.batch == nil {
		limit = maxEarlyDeliveries
	}
	return w.hasNext(a) && !failing && len(pending) < limit
}

// hasNext reports whether an attempt waits that could have this one's reservation. The caller holds mu.
func (w *Worker) hasNext(a *attempt) bool {
	return slices.ContainsFunc(w.queue, func(next *attempt) bool {
		return next.takesTurnsWith(a) && (next.batch != nil || next.ticket != 0)
	})
}

// MayHandOver reports whether a Delivery could run beside the next attempt in the same reservation.
func (r Run) MayHandOver() bool {
	if r.Batch != nil || r.worker == nil {
		return r.Batch != nil
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	return r.worker.hasNext(r.attempt)
}

// handOver gives an attempt's turn and capacity to the next of its batch, or to an early one.
func (w *Worker) handOver(a *attempt) {
	a.handedOverAt = w.cfg.Now()
	if a.batch != nil {
		a.batch.current = nil
	}
	w.leaveSlot(a, true)
	// The sandbox is the next attempt's now. If that is replaced, this one must not thaw it (P3).
	a.deadline = delivering{}
	w.freeCapacity(a)
	w.startWaiting()
}

// vacate frees what an attempt still has at its end, and returns when its turn ended. The caller holds mu.
func (w *Worker) vacate(a *attempt) time.Time {
	if a.handedOverAt.IsZero() {
		w.hurrySiblings(a)
		w.freeCapacity(a)
		return w.cfg.Now()
	}
	return a.handedOverAt
}

func (w *Worker) freeCapacity(a *attempt) {
	need := a.demand()
	w.free.CPUMillis += need.CPUMillis
	w.free.MemoryBytes += need.MemoryBytes
}

// delivering stands in for the sandbox and the deadline of an attempt that has no process any more.
type delivering struct{ cancel context.CancelFunc }

func (d delivering) Kill()            { d.cancel() }
func (delivering) Stop(time.Duration) {}
func (delivering) Set(time.Time)      {}
func (delivering) Suspends() bool     { return true }
