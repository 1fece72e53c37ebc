package sandbox

import (
	"errors"
	"math"
	"time"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// A node that loses its lease kills its sandboxes by itself. A node that is
// stopped (SIGSTOP, a frozen cgroup, a debugger) cannot: its sandboxes are
// other processes and go on, while the cluster gives their tasks to others. So
// the launcher, which is not stopped with it, holds a deadline. When it
// passes, the launcher exits, and being PID 1 takes every sandbox along. Who owes CPU
// time stays in sight until that is paid back, but runs no more of its program.
//
// This file has the deadline that all sandboxes share. See Deadline for one of their own.

// Extend lets the sandboxes live for at least d from now, and, from the first
// call on, no longer than the latest call said. It never blocks.
func (r *Runtime) Extend(d time.Duration) { r.ExtendTo(linux.BootNanos() + int64(d)) }

// ExtendTo is Extend with the moment itself, in nanoseconds of CLOCK_BOOTTIME,
// for whoever decided it before: a node that is stopped between its decision
// and the call would otherwise give the sandboxes that time on top.
func (r *Runtime) ExtendTo(until int64) {
	for old := r.holdUntil.Load(); until > old && !r.holdUntil.CompareAndSwap(old, until); old = r.holdUntil.Load() {
	}
	r.announceHold()
}

// OutlastTo lets the sandboxes live until a moment even if Extend says less, for a node
// whose every sandbox may outlive its lease. Unlike Extend, it can move the moment back:
// call ConfirmHold before starting a sandbox that relies on that. It never blocks.
func (r *Runtime) OutlastTo(until int64) {
	if r.outlastUntil.Swap(until) != until {
		r.announceHold()
	}
}

// ConfirmHold returns once the launcher's deadline is no later than Extend and OutlastTo say.
func (r *Runtime) ConfirmHold() error {
	if r.sentUntil.Load() <= r.deadline() {
		return nil
	}
	l, err := r.launch() // waits for one that is being started with the earlier deadline
	if err != nil {
		return err
	}
	return r.tellDeadline(l)
}

func (m *machine) deadline() int64 { return max(m.holdUntil.Load(), m.outlastUntil.Load()) }

// tellDeadline gives a launcher the current deadline.
func (m *machine) tellDeadline(l *launcherClient) error {
	m.holdMu.Lock()
	defer m.holdMu.Unlock()
	// Until the launcher has answered, ConfirmHold must wait for this request.
	m.sentUntil.Store(math.MaxInt64)
	until := m.deadline()
	if err := l.hold(until); err != nil {
		return err
	}
	m.sentUntil.Store(until)
	return nil
}

func (m *machine) sendHold() error {
	m.state.Lock()
	l := m.launcher
	m.state.Unlock()
	if l == nil || !l.alive() {
		return nil // launch tells the next one
	}
	if m.deadline() == 0 && m.sentUntil.Load() == 0 {
		return nil // there has never been a shared deadline
	}
	err := m.tellDeadline(l)
	if err != nil && !l.alive() {
		m.retire(l)
	}
	return err
}

func (m *machine) announceHold() {
	select {
	case m.holdNews <- struct{}{}:
	default: // news is on its way already
	}
}

// keepHold passes the deadline on to the launcher.
func (m *machine) keepHold() {
	for {
		select {
		case <-m.holdNews:
		case <-m.stopHold:
			return
		}
		if err := errors.Join(m.fences.renew(), m.sendHold()); err != nil {
			m.log.Warn("the sandboxes' hold was not extended", "error", err)
		}
	}
}

// endHold ends keepHold.
func (m *machine) endHold() {
	close(m.stopHold)
	m.holding.Wait()
}

// hold sets the launcher's deadline, in nanoseconds of CLOCK_BOOTTIME, which
// goes on while the machine sleeps.
func (c *launcherClient) hold(until int64) error {
	_, _, err := c.call(protocol.Request{Hold: &protocol.HoldRequest{Until: until}}, nil)
	return err
}
