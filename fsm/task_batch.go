package fsm

import (
	"fmt"
	"slices"
)

// MaxBatchSize bounds Shape.BatchSize.
const MaxBatchSize = 1000

// taskBatch is some tasks of one array that a worker runs one after another. All are
// Running, and each has its own attempt and result. Only the first holds a reservation,
// has a run timeout and is charged for its time. When it ends, the next takes its place.
type taskBatch struct {
	Tasks []TaskID `cbor:"1,keyasint"` // ascending, and never empty
	Since int64    `cbor:"2,keyasint"` // when the first got its turn, in Unix ns
}

// follows returns the task whose end a running task awaits, or 0.
func (t *task) follows() TaskID {
	batch, position, _ := t.findBatch()
	if position == 0 {
		return 0
	}
	return t.node.batches[batch].Tasks[position-1]
}

func (t *task) sharesBatch() bool {
	batch, _, found := t.findBatch()
	return found && len(t.node.batches[batch].Tasks) > 1
}

// openBatch starts a batch with a task that was just assigned.
func (m *machine) openBatch(first *task) {
	n := first.node
	n.batches = append(slices.Clip(n.batches), taskBatch{Tasks: []TaskID{first.id}, Since: m.now})
}

// fillBatches deals waiting tasks to the batches that this command has opened. They take
// turns, so that a short array still uses every reservation.
func (m *machine) fillBatches(firsts []*task) {
	for len(firsts) > 0 {
		growing := firsts[:0]
		for _, first := range firsts {
			grew := m.extendBatch(first)
			if grew {
				growing = append(growing, first)
			}
		}
		firsts = growing
	}
}

// extendBatch adds the oldest task of the step that has never run. One that has run is
// left to the scheduler, which may want it on another node.
func (m *machine) extendBatch(first *task) bool {
	n, next := first.node, m.oldestUntried(first.shape.class.byOwner[first.owner])
	if next == nil {
		return false
	}
	at, _, _ := first.findBatch()
	b := &n.batches[at] // new, so no snapshot has it
	full := len(b.Tasks) >= int(first.shape.BatchSize)
	crowded := n.attempts() >= m.limits.RunningPerNode/2 // the rest is for tasks that can start at once
	late := m.outlastsWindow(n, &next.shape.Shape, len(b.Tasks)+1)
	if full || crowded || late || next.id < b.Tasks[len(b.Tasks)-1] {
		return false
	}
	b.Tasks = append(b.Tasks, next.id)
	m.touch(next)
	next.awaitsTurn = true
	m.beginAttempt(next, n)
	return true
}

// oldestUntried returns the first task of a line that is new or has come back unstarted, or nil.
func (m *machine) oldestUntried(line *class) *task {
	if line == nil {
		return nil
	}
	if first := m.tasks.get(line.head); first != nil && first.attempt > 0 && m.untried(first) {
		return first
	}
	return line.fresh.head
}

// leaveBatch takes a task out of its batch, if it is in one, and passes its reservation on.
func (m *machine) leaveBatch(t *task) {
	at, position, found := t.findBatch()
	if !found {
		return
	}
	t.awaitsTurn = false
	n := t.node
	n.batches = slices.Clone(n.batches)
	switch b := &n.batches[at]; {
	case len(b.Tasks) == 1:
		n.batches = slices.Delete(n.batches, at, at+1)
	case position > 0:
		b.Tasks = slices.Concat(b.Tasks[:position], b.Tasks[position+1:])
	default:
		*b = taskBatch{Tasks: b.Tasks[1:], Since: m.now}
		m.giveTurn(m.tasks.get(b.Tasks[0]))
	}
}

func (m *machine) giveTurn(t *task) {
	m.touch(t)
	m.vacate(t)
	t.awaitsTurn = false
	m.occupy(t)
	m.setTimer(t)
}

// maxActive returns how many of a step's tasks may be queued or running, or 0 for any number.
func (s *StepPlan) maxActive() int {
	if s.MaxParallel == 0 {
		return 0
	}
	return s.MaxParallel * max(1, int(s.Template().Shape.BatchSize))
}

// batchHeadroom returns how many more batches of a shape its step's MaxParallel allows.
// A held shape may start nothing, in a batch or not.
func (m *machine) batchHeadroom(s *Shape) int {
	if s.Held {
		return 0
	}
	if s.BatchSize == 0 {
		return unlimited
	}
	j, _ := Jobs.Get(m, s.Step.Job.Key())
	if uint(s.Step.Step) >= uint(len(j.Plan.Steps)) {
		return unlimited
	}
	left := j.Plan.Steps[s.Step.Step].MaxParallel
	if left == 0 {
		return unlimited
	}
	for _, n := range m.nodeOrder {
		for _, b := range n.batches {
			if m.tasks.get(b.Tasks[0]).shape.Step == s.Step {
				left--
			}
		}
	}
	return max(left-m.promisedTo(s.Step), 0)
}

// linkBatches checks a restored node's batches, and marks the tasks that await their turn.
func (m *machine) linkBatches(n *node) error {
	seen := map[TaskID]bool{}
	for _, b := range n.batches {
		if len(b.Tasks) == 0 || !slices.IsSorted(b.Tasks) || b.Since < 0 || b.Since > maxUnixNano {
			return fmt.Errorf("node %s has a malformed batch", n.id)
		}
		for position, id := range b.Tasks {
			t := m.tasks.get(id)
			if t == nil || t.node != n || t.shape.BatchSize == 0 || seen[id] {
				return fmt.Errorf("task %s does not belong in a batch of node %s", id, n.id)
			}
			seen[id] = true
			t.awaitsTurn = position > 0
		}
	}
	return nil
}
