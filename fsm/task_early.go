package fsm

import "fmt"

// An early task has been given to a worker that has no reservation for it yet. The worker starts it when
// another task of its step succeeds there, without waiting for a commit. Its report of that end names the
// task that runs in the reservation by then (AttemptReport.Next), which ceases to be early.
//
// An early task is Running here, so that its attempt can fetch and store files. Readers see it as Queued.
// That is true as far as they can tell, because only tasks without effects outside their sandbox are early.
// For the same reason it loses nothing with its node.
//
// Its worker returns what has not begun within a moment. That undoes the assignment, and so the attempt's
// number is used again. Hence a return carries a ticket, the index at which the task last changed: a
// repeated report must not take back the later attempt of the same number.

// These bound a node's early tasks of one step, and the specs that one command gives it.
const (
	MaxEarlyTasks = 512
	maxEarlyBytes = 1 << 20
)

// EarlyShare asks that a node have some early tasks of a step, for each task of it that runs there.
type EarlyShare struct {
	Node    NodeID  `cbor:"1,keyasint"`
	Step    StepRef `cbor:"2,keyasint"`
	PerSlot uint32  `cbor:"3,keyasint"`
}

// AssignEarly fills up some shares, or with Recall asks for all early tasks back.
type AssignEarly struct {
	Shares []EarlyShare `cbor:"1,keyasint,omitempty"`
	Recall bool         `cbor:"2,keyasint,omitempty"`
}

func (c *AssignEarly) validate() error {
	for _, share := range c.Shares {
		if share.PerSlot > MaxEarlyTasks {
			return fmt.Errorf("too many early tasks: %d (max %d)", share.PerSlot, MaxEarlyTasks)
		}
	}
	return nil
}

// CmdAssignEarly applies an AssignEarly. Result.Count is the number of tasks that it has assigned.
var CmdAssignEarly = DefineCommand(181, "assign_early", EarlyLevel, func(tx *Tx, c *AssignEarly) (r Result) {
	if c.Recall {
		tx.recallEarly()
	}
	if AwaitedChunks.Len(tx) > 0 { // after a restore, the leader checks each task's content before it starts
		return r
	}
	workers := 0
	for _, n := range tx.nodeOrder {
		if tx.takesTasks(n) {
			workers++
		}
	}
	for _, share := range c.Shares {
		r.Count += tx.assignEarly(share, workers)
	}
	return r
})

func (m *machine) recallEarly() {
	for _, n := range m.nodeOrder {
		for _, t := range m.runningByID(n) {
			if t.early {
				m.recall(t, "other work came before it began", TaskLimits{})
			}
		}
	}
}

// assignEarly takes tasks from the head of the step's line, and leaves the other workers their part of that.
func (m *machine) assignEarly(share EarlyShare, workers int) (count uint32) {
	n := m.nodes[share.Node]
	if n == nil {
		return 0
	}
	running, slots := n.running.ofStep(share.Step)
	if running == nil || !mayRunEarly(running) || !m.wouldStartAgain(running) {
		return 0
	}
	line := running.shape.class.byOwner[running.owner]
	if line == nil {
		return 0
	}
	_, present := n.early.ofStep(share.Step)
	wanted := min(
		min(slots*int(share.PerSlot), MaxEarlyTasks)-present,
		1+(line.fresh.n+line.back.Len()-1)/workers, // n is one of them
		maxEarlyBytes/len(running.spec),
		m.limits.RunningPerNode/2-n.attempts(), // the rest is for tasks that can start at once
	)
	for range wanted {
		t := m.tasks.get(line.head)
		if t == nil || t.shape != running.shape || !m.untried(t) {
			break
		}
		m.touch(t)
		t.early, t.awaitsTurn = true, true
		m.beginAttempt(t, n)
		count++
	}
	return count
}

// ofStep returns the newest task of a step in the list, and how many it has.
func (l *taskList) ofStep(step StepRef) (newest *task, count int) {
	for t := l.head; t != nil; t = t.next {
		if t.shape.Step != step {
			continue
		}
		count++
		if newest == nil || t.id > newest.id {
			newest = t
		}
	}
	return newest, count
}

// wouldStartAgain reports whether a running task's node and quota would take its like in its place.
func (m *machine) wouldStartAgain(t *task) bool {
	m.vacate(t)
	fits := m.fits(t.node, &t.shape.Shape)
	m.occupy(t)
	return fits
}

// mayRunEarly reports whether a task needs only CPUs and memory, and leaves nothing but logs and outputs.
func mayRunEarly(t *task) bool {
	s := &t.shape.Shape
	ordinary := s.Step.Job != 0 && s.BatchSize == 0 && !s.Unbatched && !s.IsSlurm() && !s.Service && s.Gang.Size == 0
	if !ordinary || s.Preemptible || s.Devices != "" || len(s.Volumes) > 0 || MustNotRepeat(s, t.spec) || writesMount(t.spec) {
		return false
	}
	var spec Spec
	if Unmarshal(t.spec, &spec) != nil {
		return false
	}
	hasNetwork := len(spec.AllowHosts)+len(spec.Credentials)+len(spec.Services) > 0
	return !hasNetwork && spec.OutputTo == nil && spec.JobSocket == nil && spec.RunAs == nil && !spec.Resume
}

// startEarly gives an early task the reservation that its worker has passed on to it.
func (m *machine) startEarly(n *node, id TaskID, freed Resources) {
	t := m.tasks.get(id)
	if t == nil || !t.early || t.node != n {
		return
	}
	if needed := t.shape.Reservation(); freed.CPUMillis < needed.CPUMillis || freed.MemoryBytes < needed.MemoryBytes {
		return
	}
	m.touch(t)
	m.vacate(t)
	t.early, t.awaitsTurn = false, false
	m.moveStart(t, m.now)
	m.occupy(t)
	m.setTimer(t)
	m.change(ChangeAssigned, t, n.id) // its worker needs the new start for the lease's extension
}

// moveStart makes the start of an attempt later, and counts the difference as time in the queue.
func (m *machine) moveStart(t *task, to int64) {
	to = max(to, t.startedAt)
	t.waited += to - t.startedAt
	t.startedAt = to
}

// takeBackEarly undoes the assignment of a running task that its worker has returned, if the ticket is current.
func (m *machine) takeBackEarly(t *task, ticket uint64) bool {
	if !t.early || t.index != ticket {
		m.change(ChangeAssigned, t, t.node.id) // its worker may have forgotten it
		return false
	}
	last := t.last
	m.touch(t)
	m.moveStart(t, m.now)
	m.endAttempt(t)
	t.attempt--
	t.state, t.startedAt, t.dueAt = Queued, 0, m.now
	m.count(t, 1, 0)
	m.place(t)
	m.endRecall(t)
	t.last = last
	return true
}

// cancelEarly supersedes an early task, which is about to end. Unless it has stored outputs, it never began.
func (m *machine) cancelEarly(t *task) {
	last := t.last
	m.supersede(t, true)
	m.endRecall(t)
	if files, _ := StoredFiles.Get(m, TaskFiles{Namespace: NamespaceName(t.shape.Namespace), Task: t.id}.Key()); files.Attempt != t.attempt {
		t.attempt--
		t.startedAt, t.last = 0, last
	}
}

// loseEarly queues an early task of a lost node. Its attempt may have begun, so the number is used up.
func (m *machine) loseEarly(t *task, notBefore int64) {
	m.endAttempt(t)
	t.result = &AttemptResult{Reason: EndPostponed, Message: "its node was lost before its turn", WaitCode: returnedCode}
	m.requeue(t, notBefore)
}

// showAsQueued hides an early task's attempt.
func (v *TaskView) showAsQueued(last NodeID) {
	v.EarlyOn = v.Node
	v.State, v.Node, v.StartedAt = Queued, last, 0
	v.Attempt--
}

// Assigned returns the task as its worker has it: an early task is Running, without a start.
func (v *TaskView) Assigned() *TaskView {
	if v == nil || v.EarlyOn == "" {
		return v
	}
	assigned := *v
	assigned.State, assigned.Node = Running, v.EarlyOn
	assigned.Attempt++
	return &assigned
}
