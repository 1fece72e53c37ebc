package sandbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

const (
	// ExecGrace is how long a command has between SIGTERM and SIGKILL.
	ExecGrace = 5 * time.Second
	// killTimeout bounds the wait for processes that cannot die at once.
	killTimeout = 2 * time.Second
)

var errTerminated = errors.New("terminated")

// PID returns the command's process ID inside the sandbox, or 0 if it did not start.
func (p *Process) PID() int { return p.pid }

// Signal signals the command's process group.
func (p *Process) Signal(sig unix.Signal) {
	if p.ctx.Err() == nil { // afterwards the IDs may be another's
		p.signal(false, sig)
	}
}

// KillCommand kills the command's own process, and spares what it has started.
func (p *Process) KillCommand() {
	var pids []int
	p.sandbox.withGroup(func() { pids, _ = p.sandbox.group.PIDs() }) // none once the sandbox is gone
	for _, pid := range pids {
		if p.ctx.Err() == nil && linux.StatusNumber(linux.ReadText(fmt.Sprintf("/proc/%d/status", pid)), "NSpid") == p.pid {
			_ = unix.Kill(pid, unix.SIGKILL) // it may have exited since
		}
	}
}

// Terminate ends the command and all that it started, like a timeout. It does not wait.
func (p *Process) Terminate() { p.cancel(errTerminated) }

// end runs once the context has ended. An abandoned command loses only its process
// group, so that a dropped terminal spares what was started with nohup or tmux.
func (p *Process) end() {
	defer close(p.ended)
	cause := context.Cause(p.ctx)
	all := cause == errTerminated || errors.Is(p.ctx.Err(), context.DeadlineExceeded)
	if p.terminal { // an interactive shell ignores SIGTERM
		p.signal(all, unix.SIGTERM, unix.SIGHUP, unix.SIGCONT)
	} else {
		p.signal(all, unix.SIGTERM, unix.SIGCONT)
	}
	p.signalUntilGone(all, 0, ExecGrace)
	p.signalUntilGone(all, unix.SIGKILL, killTimeout)
	_ = p.conn.SetReadDeadline(time.Now().Add(killTimeout)) // the task may have stopped the supervisor
}

// mayHaveDescendants spares most commands that have exited the search for what they left.
func (p *Process) mayHaveDescendants() bool {
	const others = 3 // the init, the sandbox's own command, and the supervisor, which outlives all descendants
	var threads int64
	var counted bool
	p.sandbox.withGroup(func() { threads, counted = p.sandbox.group.Threads() })
	return !counted || threads > others
}

// descendants returns what a command that has exited has left.
func (p *Process) descendants() []int {
	if !p.mayHaveDescendants() {
		return nil
	}
	return p.members(true)
}

func (p *Process) signalUntilGone(all bool, sig unix.Signal, limit time.Duration) {
	deadline := time.Now().Add(limit)
	for pause := time.Millisecond; p.signal(all, sig) && time.Now().Before(deadline); pause = min(2*pause, 100*time.Millisecond) {
		time.Sleep(pause)
	}
}

// signal signals the members, and reports whether there were any.
func (p *Process) signal(all bool, signals ...unix.Signal) (found bool) {
	pids := p.members(all)
	for _, pid := range pids {
		for _, sig := range signals {
			_ = unix.Kill(pid, sig) // it may have exited since
		}
	}
	return len(pids) > 0
}

// members returns the command's process group, or all descendants of its supervisor.
// As a subreaper, the supervisor is the ancestor of daemons too.
func (p *Process) members(all bool) []int {
	var pids []int
	p.sandbox.withGroup(func() { pids, _ = p.sandbox.group.PIDs() }) // none once the sandbox is gone
	children := map[int][]int{}
	var supervisor int
	var chosen []int
	for _, pid := range pids {
		status := linux.ReadText(fmt.Sprintf("/proc/%d/status", pid))
		parent := linux.StatusNumber(status, "PPid")
		children[parent] = append(children[parent], pid)
		if linux.StatusNumber(status, "NSpid") == p.supervisor {
			supervisor = pid
		} else if linux.StatusNumber(status, "NSpgid") == p.pid {
			chosen = append(chosen, pid)
		}
	}
	if all && supervisor != 0 {
		return linux.DescendantsOf(supervisor, children, len(pids))
	}
	return chosen
}
