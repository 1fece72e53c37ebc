package scheduler

import (
	"container/heap"
	"slices"

	"holdfast/fsm"
)

// elsewhere returns the worker for a class's next task, given the one that pick chose.
// That is another one if the task avoids it, or -1 if none of the others has space.
func (p *planner) elsewhere(class *pending, chosen int) int {
	if p.past.state == nil {
		return chosen
	}
	avoid := p.past.state.NodesToAvoid(class.tasks[0].ID, p.now)
	if !slices.Contains(avoid, p.workers[chosen].ID) {
		return chosen
	}
	best := -1
	for _, i := range class.eligible {
		w := &p.workers[i]
		if !w.fits(class.shape) || slices.Contains(avoid, w.ID) {
			continue
		}
		if best < 0 || w.beats(&p.workers[best], class.shape.Placement) {
			best = i
		}
	}
	return best
}

func (w *worker) beats(other *worker, placement fsm.Placement) bool {
	return better(placement, w.freeShare(), other.freeShare(), w.Running, other.Running)
}

// skip leaves a class's next task for a later plan. The tasks behind it may use the
// workers that it avoids.
func (p *planner) skip(class *pending) {
	p.skipped = true
	class.advance()
}

// advance moves past the next task of a class that is first in its namespace.
func (class *pending) advance() {
	class.tasks = class.tasks[1:]
	class.holds = false
	if len(class.tasks) == 0 {
		heap.Pop(&class.tenant.queue)
	} else {
		heap.Fix(&class.tenant.queue, 0)
	}
}
