package fsm

import (
	"bytes"
	"fmt"

	"holdfast/fsm/internal/wire"
)

// taskReader reads tasks' records into a machine. It makes room for many tasks
// at once, and for their specs: two allocations for each of a million would
// take longer than the rest of it. Such room is kept for as long as one of its
// tasks is, so a state never takes more than when it was restored and what came
// since; tasks that are submitted have each their own, or a few that stay would
// keep the room of all that ever came with them.
type taskReader struct {
	m     *machine
	last  TaskID
	tasks []task
	specs []byte

	// Of the task before: the next one's are mostly the same.
	shape    *shape
	shapeKey []byte
	owner    *owner
}

const (
	roomTasks     = pageSize
	roomSpecBytes = 32 << 10
)

// restore reads one task's record. Tasks come in ascending order.
func (r *taskReader) restore(record []byte) error {
	if len(r.tasks) == 0 {
		r.tasks = make([]task, roomTasks)
	}
	t := &r.tasks[0]
	if err := r.decode(record, t); err != nil {
		return err
	}
	if t.id <= r.last {
		return fmt.Errorf("task %s is out of order", t.id)
	}
	r.last, r.tasks = t.id, r.tasks[1:]
	r.m.tasks.put(t)
	return nil
}

// keep copies a spec into room that it shares with others.
func (r *taskReader) keep(spec []byte) []byte {
	if len(spec) > roomSpecBytes/8 { // or what is left over would count
		return bytes.Clone(spec)
	}
	if len(spec) > cap(r.specs)-len(r.specs) {
		r.specs = make([]byte, 0, roomSpecBytes)
	}
	n := len(r.specs)
	r.specs = append(r.specs, spec...)
	return r.specs[n:len(r.specs):len(r.specs)]
}

// decode fills a task from its record. The task is in no list yet.
func (r *taskReader) decode(b []byte, t *task) error {
	m, w := r.m, wire.NewReader(b)
	var shapeKey, ownerName, nodeID []byte
	f := w.Fields()
	for f.Next(&w) {
		switch f.Key {
		case 1:
			t.id = TaskID(w.Uint(maxTaskID))
		case 2:
			shapeKey = w.RawLike(r.shapeKey, maxShapeBytes)
		case 3:
			t.spec = r.keep(w.Raw(MaxSpecBytes))
		case 4:
			ownerName = w.Text(maxNameBytes)
		case 5:
			t.state = TaskState(w.Uint(uint64(Expired)))
		case 6:
			t.reason = EndReason(w.Uint(uint64(EndPreempted)))
		case 7:
			t.attempt = uint32(w.Uint(1<<32 - 1))
		case 8:
			t.failures = uint32(w.Uint(1<<32 - 1))
		case 9:
			t.lost = uint32(w.Uint(1<<32 - 1))
		case 10:
			nodeID = w.Text(maxKeyBytes)
		case 11:
			t.submittedAt = w.Int(1<<63 - 1)
		case 12:
			t.startedAt = w.Int(1<<63 - 1)
		case 13:
			t.finishedAt = w.Int(1<<63 - 1)
		case 14:
			t.dueAt = w.Int(1<<63 - 1)
		case 15:
			t.waited = w.Int(1<<63 - 1)
		case 16:
			t.ready = w.Bool()
		case 17:
			t.index = w.Uint(1<<64 - 1)
		case 18:
			t.finishSeq = w.Uint(1<<64 - 1)
		case 19:
			result := readAttemptResult(&w)
			t.result = &result
		case 20:
			t.last = m.internNode(w.Text(maxKeyBytes))
		case 360:
			t.preempted = &Preemptions{Count: int64(w.Uint(1 << 62))}
		case 361:
			t.preempted = &Preemptions{Count: t.preemptions().Count, LostMillis: int64(w.Uint(1<<63 - 1))}
		case 920:
			t.early = w.Bool()
			t.awaitsTurn = t.early
		default:
			f.Unknown(&w, "the task")
		}
	}
	if err := w.End(); err != nil {
		return err
	}
	if nodeID != nil {
		if t.node = m.nodes[NodeID(nodeID)]; t.node == nil {
			return &wire.Error{Problem: "task " + t.id.String() + " runs on the unknown node " + string(nodeID)}
		}
	}
	if err := t.check(m); err != nil {
		return err
	}
	if r.shape != nil && bytes.Equal(shapeKey, r.shapeKey) {
		r.shape.refs++
	} else {
		s, err := m.acquireShape(shapeKey)
		if err != nil {
			return err
		}
		r.shape, r.shapeKey = s, []byte(s.key)
	}
	if o := r.owner; o != nil && string(ownerName) == o.name {
		o.refs++
	} else {
		r.owner = m.acquireOwner(ownerName)
	}
	t.shape, t.owner = r.shape, r.owner
	return nil
}

// internNode gives a node's ID, shared with the node if it is known: a million
// ended tasks must not hold a million copies.
func (m *machine) internNode(id []byte) NodeID {
	if n := m.nodes[NodeID(id)]; n != nil {
		return n.id
	}
	return NodeID(id)
}

// check refuses what no state machine has written.
func (t *task) check(m *machine) error {
	problem := ""
	switch {
	case t.id == 0 || t.id > m.lastTask:
		problem = "its ID is out of range"
	case t.state < Queued:
		problem = "it has no state"
	case len(t.spec) == 0:
		problem = "it has no spec"
	case (t.state == Running) != (t.node != nil):
		problem = "its state and its node contradict each other"
	case t.early && (t.state != Running || t.attempt == 0):
		problem = "it is early without an attempt"
	case t.ready && t.state != Queued:
		problem = "it is ready but not queued"
	case t.state.Terminal() != (t.finishSeq != 0) || t.finishSeq > m.finishSeq:
		problem = "its state and its place among the finished tasks contradict each other"
	case t.submittedAt < 0 || t.startedAt < 0 || t.finishedAt < 0 || t.waited < 0 || t.dueAt < 0 || t.dueAt > maxUnixNano+int64(MaxRetryBackoff):
		problem = "a time is out of range"
	default:
		return nil
	}
	return &wire.Error{Problem: "task " + t.id.String() + ": " + problem}
}
