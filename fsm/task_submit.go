package fsm

import (
	"bytes"
	"slices"

	"holdfast/fsm/internal/wire"
)

// applySubmit puts tasks into the queue: all or none.
func (m *machine) applySubmit(e *envelope) (Result, error) {
	subs, err := decodeSubmit(e.body, m.subs[:0])
	m.subs = subs
	if err != nil {
		return Result{}, err
	}
	if used := m.queueUse(); used+uint64(len(subs)) > m.limits.QueueBound {
		return refuse(CodeQueueFull, "%d tasks are queued or running%s, and the bound is %d", used, m.archiveBacklog(), m.limits.QueueBound), nil
	}
	more := uint64(0)
	for i := range subs {
		more += uint64(len(subs[i].spec))
	}
	if m.bytes()+more > m.limits.StateBytes {
		return refuse(CodeQueueFull, "the tasks that are kept take %d MiB with their input, and the bound is %d", m.bytes()>>20, m.limits.StateBytes>>20), nil
	}
	for i := range subs {
		if i > 0 && bytes.Equal(subs[i].encodedShape, subs[i-1].encodedShape) {
			subs[i].shape = subs[i-1].shape
			subs[i].shape.refs++
			continue
		}
		if subs[i].shape, err = m.acquireShape(subs[i].encodedShape); err != nil {
			for _, s := range subs[:i] {
				m.releaseShape(s.shape)
			}
			return Result{}, err
		}
	}
	r := m.admitToNamespace(subs)
	if r.Code == OK {
		r = m.onSubmit(subs)
	}
	if r.Code != OK {
		for _, s := range subs {
			m.releaseShape(s.shape)
		}
		return r, nil
	}
	first := m.lastTask + 1
	by := m.acquireOwner(e.principal)
	by.refs += len(subs) - 1
	m.changes = slices.Grow(m.changes, len(subs)) // place notes one for each
	for i := range subs {
		m.lastTask++
		t := &task{
			id:          m.lastTask,
			shape:       subs[i].shape,
			owner:       by,
			spec:        bytes.Clone(subs[i].spec), // else one task would keep the whole batch in memory
			index:       m.index,
			submittedAt: m.now,
			dueAt:       m.now,
			state:       Queued,
			gen:         m.gen,
		}
		m.tasks.put(t)
		m.count(t, 1, 0)
		m.accepted++
		m.place(t)
	}
	return Result{First: first, Count: uint32(len(subs))}, nil
}

// applyCancel ends tasks that are not terminal.
func (m *machine) applyCancel(c *Cancel) Result {
	var count uint32
	for _, id := range c.Tasks {
		t := m.firstOf(m.tasks.get(id))
		if len(c.Tasks) == 1 && t == nil {
			return refuse(CodeNotFound, "task %s is unknown or was forgotten", id)
		}
		if len(c.Tasks) == 1 && t.state.Terminal() {
			return refuse(CodeConflict, "task %s has already %s", t.id, t.state)
		}
		if t == nil || t.state.Terminal() {
			continue
		}
		m.cancelTask(t)
		count++
	}
	return Result{Count: count}
}

// cancelTask ends a task that is not terminal.
func (m *machine) cancelTask(t *task) {
	m.touch(t)
	switch {
	case t.early:
		m.cancelEarly(t)
	case t.state == Running:
		if a, lingers := m.lingeringOf(t); lingers {
			LingeringAttempts.Put(m, a)
		}
		m.supersede(t, true)
	}
	m.finish(t, Cancelled, EndCancelled)
}

func (c *Cancel) validate() error {
	if len(c.Tasks) == 0 {
		return &wire.Error{Problem: "cancel names no task"}
	}
	return nil
}

// Submit queues tasks for an owner as CmdSubmit does: all of them or none.
func (m *machine) Submit(owner string, tasks ...Submission) Result {
	var r Result
	body, err := encMode.Marshal(Submit{tasks})
	if err == nil {
		err = validateText("owner", owner, 0, maxNameBytes)
	}
	if err == nil {
		r, err = m.applySubmit(&envelope{principal: []byte(owner), body: body})
	}
	if err != nil {
		return refuse(CodeInvalid, "%v", err)
	}
	return r
}
