package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/lateoutput"
	"holdfast/sandbox/internal/linux"
)

// terminateCommand sends SIGTERM to the command's process group. The caller holds mu.
func (s *Sandbox) terminateCommand() {
	if s.leader != 0 {
		s.terminateLeader()
		return
	}
	s.pgid = linux.PIDOf(s.command)
	if s.pgid == 0 {
		return // it has just exited, and endRemaining signals the rest
	}
	if pgid, err := unix.Getpgid(s.pgid); err == nil && pgid != s.pgid {
		// It has no group yet because it has not run yet.
		_ = linux.SignalFD(s.command, unix.SIGTERM, 0)
		return
	}
	err := linux.SignalFD(s.command, unix.SIGTERM, unix.PIDFD_SIGNAL_PROCESS_GROUP)
	if errors.Is(err, unix.EINVAL) { // before Linux 6.9
		err = s.terminate(func(pgid int) bool { return pgid == s.pgid })
	}
	if err != nil {
		s.rt.log.Error("signal a command", "sandbox", s.id, "error", err)
	}
}

// inGrace reports whether Stop was called. The remaining processes then have the grace period for their output.
func (s *Sandbox) inGrace() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stopped != nil
}

// awaitLateOutput follows the exit of a command that has left processes. A kill ends the wait,
// because it closes their pipes.
func (s *Sandbox) awaitLateOutput() lateoutput.Outcome {
	defer s.endLateWait()
	if s.inGrace() {
		return lateoutput.Outcome{}
	}
	s.ending.ReportExit()
	linux.CloseFiles(s.inputs[:])
	processes := func() []int {
		pids, _ := s.group.PIDs() // then only their output shows that they are busy
		return linux.WithoutExecs(pids, linux.PIDOf(s.pidfd))
	}
	remains := lateoutput.Remains{Pipes: s.outputs[:], Processes: processes, ToKill: true}
	return s.late.Wait(context.Background(), s.ending.Apply(remains))
}

func (s *Sandbox) endLateWait() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaitsLate = false
}

// endRemaining ends the processes that outlived the command. After Stop they have
// the rest of the grace period, with all limits in force; otherwise they die at once.
func (s *Sandbox) endRemaining() {
	s.mu.Lock()
	stopping, signalled := s.stopped != nil, s.pgid
	s.mu.Unlock()
	var err error
	if stopping {
		// Many programs take a second SIGTERM as an order to skip their cleanup.
		err = s.terminate(func(pgid int) bool { return pgid != signalled })
		if waited := linux.WaitGone(s.pidfd); !errors.Is(waited, os.ErrDeadlineExceeded) { // see boundEnd
			err = errors.Join(err, waited)
		}
	}
	if err = errors.Join(err, linux.SignalFD(s.pidfd, unix.SIGKILL, 0)); err != nil {
		s.rt.log.Error("end a task's remaining processes", "sandbox", s.id, "error", err)
	}
}

// lead makes Stop treat the process as the command of an idle sandbox.
func (p *Process) lead() {
	p.sandbox.mu.Lock()
	defer p.sandbox.mu.Unlock()
	if p.sandbox.idle {
		p.sandbox.leader = p.pid
	}
}

// terminateLeader is terminateCommand for such a process.
func (s *Sandbox) terminateLeader() {
	pids, _ := s.group.PIDs() // whoever is missed is killed after the grace
	for _, pid := range pids {
		if linux.StatusNumber(linux.ReadText(fmt.Sprintf("/proc/%d/status", pid)), "NSpid") == s.leader {
			s.pgid = pid
			_ = unix.Kill(-pid, unix.SIGTERM) // it may have exited since
		}
	}
}

// endRemaining follows the exit of a process with KillRemaining. After Stop it ends the idle
// command, so that the sandbox gives the other processes their grace, and waits for them.
func (p *Process) endRemaining(res Result) {
	s := p.sandbox
	s.mu.Lock()
	stopping := s.stopped != nil
	if s.leader == p.pid {
		s.leader = 0
		if stopping && s.command != nil {
			_ = linux.SignalFD(s.command, unix.SIGTERM, 0) // the grace may be over
		}
	}
	s.mu.Unlock()
	switch {
	case stopping:
		<-s.Done()
	case res.Reason != EndExit || p.mayHaveDescendants():
		p.signalUntilGone(true, unix.SIGKILL, killTimeout)
	}
}

// terminate sends SIGTERM to the sandbox's processes whose process group matches.
// The init, as PID 1, ignores it.
func (s *Sandbox) terminate(match func(pgid int) bool) error {
	pids, err := s.group.PIDs()
	for _, pid := range pids {
		if pgid, err := unix.Getpgid(pid); err == nil && match(pgid) {
			_ = unix.Kill(pid, unix.SIGTERM) // it may have exited since
		}
	}
	return err
}
