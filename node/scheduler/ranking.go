package scheduler

import (
	"container/heap"

	"holdfast/fsm"
)

// rankFrom is the number of tasks of a class for which a ranking is cheaper than
// comparing all workers for each.
const rankFrom = 4

// ranking is a heap of the workers for one class, best first by the Spread strategy.
//
// Other classes take capacity without updating it. That can only make a worker
// worse, so a first entry that is up to date is the best.
type ranking []candidate

// candidate is a worker's load when it was last ranked.
type candidate struct {
	at, running int
	share       float64
}

func (p *planner) candidate(at int) candidate {
	return candidate{at, p.workers[at].Running, p.workers[at].freeShare()}
}

// freest returns the index of the worker that Spread chooses for a class, or -1.
func (p *planner) freest(class *pending) int {
	r := &class.ranking
	if *r == nil {
		*r = make(ranking, len(class.eligible))
		for i, at := range class.eligible {
			(*r)[i] = p.candidate(at)
		}
		heap.Init(r)
	}
	for r.Len() > 0 {
		first := &(*r)[0]
		switch now := p.candidate(first.at); {
		case !p.workers[now.at].fits(class.shape):
			heap.Pop(r)
		case now == *first:
			return now.at
		default:
			*first = now
			heap.Fix(r, 0)
		}
	}
	return -1
}

func (r ranking) Len() int      { return len(r) }
func (r ranking) Swap(i, j int) { r[i], r[j] = r[j], r[i] }
func (r ranking) Less(i, j int) bool {
	a, b := r[i], r[j]
	if a.share == b.share && a.running == b.running {
		return a.at < b.at
	}
	return better(fsm.Spread, a.share, b.share, a.running, b.running)
}
func (r *ranking) Push(x any) { *r = append(*r, x.(candidate)) }
func (r *ranking) Pop() any {
	*r = (*r)[:len(*r)-1]
	return nil // no caller needs it
}
