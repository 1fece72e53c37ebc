package sandbox

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/lateoutput"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/stdio"
	"holdfast/sandbox/internal/ttymodes"
)

const (
	// maxLeftover bounds what is read after a command's end, when a background
	// process may still be writing. No pipe holds more.
	maxLeftover = 1 << 20
	// maxDiscards bounds the outputs kept open for a sandbox's background processes.
	maxDiscards = 64
)

// Command is a further command for a running sandbox. Its first fields are as in Spec.
type Command struct {
	Command, Env []string
	WorkDir      string

	NoStdin       bool // standard input is empty; ignored with a terminal
	Terminal      bool // all output goes to stdout
	Rows, Columns uint16
	TerminalModes []byte // as in RFC 4254, section 8
	AwaitOutputs  bool   // without a terminal, Wait lasts until every process has closed them

	KillRemaining bool // end it like the sandbox's own command: Stop signals it first, and otherwise its exit kills what it has started
	KeepEnv       bool // do not set HOME and USER for another user
	Unshare       bool // on gVisor, its mounts, host name and IPC objects end with it
	Restartable   bool // somebody runs it again in the next sandbox: see HasProcessesToLose

	Ending Ending // with KillRemaining
}

// Process is a command started by Exec. The caller must call Wait once.
type Process struct {
	sandbox   *Sandbox
	ctx       context.Context
	cancel    context.CancelCauseFunc
	stop      func() bool
	ended     chan struct{} // closed by end
	conn      *os.File      // to its supervisor
	stdin     *os.File      // nil with NoStdin
	stdinName string        // see lateoutput.PipeName
	outputs   []*os.File
	terminal  bool
	oomKills  int64 // before the start
	watch     shortageWatch

	killRemaining bool
	awaitsOutputs bool
	ending        Ending

	pid, supervisor int    // inside the sandbox; 0 if it did not start
	failure         Result // in that case
}

// Exec starts a command under all the isolation and limits of the sandbox. Its
// supervisor counts as one more process. At ctx's deadline, the command and all that
// it started get SIGTERM, and SIGKILL after ExecGrace. If ctx is cancelled, only its
// process group does.
func (s *Sandbox) Exec(ctx context.Context, c Command) (*Process, error) {
	spec, err := Spec{ID: s.id, Command: c.Command, Env: c.Env, WorkDir: c.WorkDir}.normalize()
	if err != nil {
		return nil, err
	}
	task, err := encodeTask(spec, false)
	if err != nil {
		return nil, err
	}
	s.refreshEtc()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("create the command's socket: %w", err)
	}
	if _, err := unix.FcntlInt(uintptr(pair[0]), unix.F_SETFL, unix.O_NONBLOCK); err != nil {
		linux.CloseAll(pair[:])
		return nil, err
	}
	if len(task) > os.Getpagesize() { // less fits into the smallest buffer
		_ = unix.SetsockoptInt(pair[0], unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 2*protocol.MsgSize) // sending reports a lack of space
	}
	p := &Process{sandbox: s, ended: make(chan struct{}), conn: os.NewFile(uintptr(pair[0]), "exec"), terminal: c.Terminal, killRemaining: c.KillRemaining}
	p.ending = c.Ending
	p.awaitsOutputs = c.AwaitOutputs && !c.Terminal
	p.ctx, p.cancel = context.WithCancelCause(ctx)
	p.readCounters()
	p.stop = context.AfterFunc(ctx, func() { p.conn.Close() })
	if c.Terminal {
		err = p.startInTerminal(pair[1], task, c)
	} else {
		err = p.startWithPipes(pair[1], task, c.NoStdin)
	}
	if err != nil {
		p.watch.space.Stop()
		p.cancel(nil)
		linux.CloseFiles(append(p.outputs, p.conn, p.stdin))
		return nil, err
	}
	if rep, err := p.nextReport(); err != nil || rep.Kind != protocol.ReportCommand {
		p.failure = p.result(rep, err)
	} else if p.pid, p.supervisor = int(rep.Step), int(rep.Status); p.stop() {
		p.stop = context.AfterFunc(p.ctx, p.end)
		if c.Restartable {
			s.restartable.Store(p.supervisor, true)
		}
		return p, nil
	}
	p.stop = func() bool { return true } // end will not run
	return p, nil
}

func (p *Process) nextReport() (protocol.Report, error) {
	rep, _, err := protocol.Receive(p.conn)
	if errors.Is(err, unix.ECONNRESET) { // the task was left unread, but a report may follow
		if last, _, again := protocol.Receive(p.conn); again == nil {
			return last, nil
		}
	}
	return rep, err
}

func (p *Process) startWithPipes(sock int, task []byte, noStdin bool) error {
	theirs := []int{sock}
	uid, gid := p.sandbox.who.host.ids()
	defer func() { linux.CloseAll(theirs) }()
	for i := range protocol.NumStreams {
		var ends [2]int
		if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
			return fmt.Errorf("create the command's pipes: %w", err)
		}
		if i == 0 {
			ends[0], ends[1] = ends[1], ends[0]
			p.stdinName = lateoutput.PipeName(ends[0])
		}
		theirs = append(theirs, ends[1])
		// Programs reopen /dev/stderr, so the pipe must be theirs.
		_, err := unix.FcntlInt(uintptr(ends[0]), unix.F_SETFL, unix.O_NONBLOCK)
		err = errors.Join(err, unix.Fchown(ends[0], uid, gid))
		switch {
		case i > 0:
			p.outputs = append(p.outputs, os.NewFile(uintptr(ends[0]), "exec"))
		case noStdin:
			unix.Close(ends[0])
		default:
			p.stdin = os.NewFile(uintptr(ends[0]), "exec")
		}
		if err != nil {
			return err
		}
	}
	if err := linux.SendFDs(p.conn, task, nil); err != nil {
		return err
	}
	return p.sandbox.requestExec(p.ctx, theirs)
}

func (p *Process) startInTerminal(sock int, task []byte, c Command) error {
	err := p.sandbox.requestExec(p.ctx, []int{sock})
	unix.Close(sock)
	if err != nil {
		return err
	}
	rep, master, err := protocol.Receive(p.conn)
	if master < 0 {
		return errors.New(p.result(rep, err).Message)
	}
	p.stdin = os.NewFile(uintptr(master), "terminal")
	p.outputs = []*os.File{p.stdin}
	p.Resize(c.Rows, c.Columns)
	if err := ttymodes.Set(master, c.TerminalModes); err != nil {
		return fmt.Errorf("set the terminal's modes: %w", err)
	}
	binary.NativeEndian.PutUint32(task[protocol.TaskHead-4:], protocol.TaskTerminal)
	if err := linux.SendFDs(p.conn, task, nil); !errors.Is(err, unix.EPIPE) {
		return err
	}
	return nil // Wait reports why the supervisor is gone
}

func (s *Sandbox) requestExec(ctx context.Context, fds []int) error {
	if !s.touch(func() {}) {
		return errEnded
	}
	// The task is sent on the same socket, and the init must not be the one to read it.
	for !s.taskRead.Load() && ctx.Err() == nil {
		unread := 0
		_ = linux.WithFD(s.conn, func(fd int) (err error) { // after an error, sending fails too
			unread, err = unix.IoctlGetInt(fd, unix.SIOCOUTQ)
			return err
		})
		if unread == 0 {
			s.taskRead.Store(true)
		} else {
			time.Sleep(time.Millisecond)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if s.over() || linux.SendFDs(s.conn, []byte{0}, fds) != nil {
		return errEnded
	}
	return linux.SignalFD(s.pidfd, protocol.ExecSignal, 0)
}

// withGroup calls read if the cgroups are still this sandbox's.
func (s *Sandbox) withGroup(read func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended {
		read()
	}
}

// touch is withGroup for whoever reaches into the sandbox, which is then not used again.
func (s *Sandbox) touch(use func()) (running bool) {
	s.withGroup(func() {
		running, s.touched = true, true
		use()
	})
	return running
}

// Write sends standard input. It blocks at most until Wait returns.
func (p *Process) Write(b []byte) (int, error) { return p.stdin.Write(b) }

// SetWriteDeadline bounds Write.
func (p *Process) SetWriteDeadline(t time.Time) error { return p.stdin.SetWriteDeadline(t) }

// CloseStdin ends standard input.
func (p *Process) CloseStdin() {
	if p.terminal {
		_, _ = p.Write([]byte("\x04\x04")) // Ctrl-D; the first may only end a partial line
	} else {
		p.stdin.Close()
	}
}

// Resize sets the size of the terminal, if there is one.
func (p *Process) Resize(rows, columns uint16) {
	_ = linux.WithFD(p.stdin, func(fd int) error { // it may be closed, or no terminal
		return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns})
	})
}

// Wait copies the two outputs concurrently until the command and its late output end.
// Processes that it left behind keep running, and their further output is discarded.
func (p *Process) Wait(stdout, stderr io.Writer) Result {
	var copying sync.WaitGroup
	var late lateoutput.Watcher
	for i, r := range p.outputs {
		copying.Go(func() { p.copyOutput(late.Count([]io.Writer{stdout, stderr}[i]), r) })
	}
	res := p.failure
	var largestBytes int64
	if p.pid != 0 {
		if p.killRemaining {
			p.lead()
		}
		rep, err := p.nextReport()
		if p.awaitsOutputs && err == nil {
			p.awaitOutputs(copying.Wait)
		}
		res = p.result(rep, err)
		largestBytes = rep.MaxRSS << 10
	}
	interrupted := !p.stop() // from here on, a timeout spares the background processes
	if p.pid != 0 && !interrupted && !p.terminal && !p.sandbox.inGrace() {
		remains := lateoutput.Remains{Pipes: p.outputs, Processes: p.descendants, Stdin: p.stdinName, ToKill: p.killRemaining}
		p.ending.ReportExit()
		res.AddLateOutput(late.Wait(p.ctx, p.ending.Apply(remains)))
	}
	res.AddShortage(p.shortage(largestBytes), p.sandbox.limits, p.sandbox.tolerant)
	if p.pid != 0 && p.killRemaining {
		p.endRemaining(res)
	}
	if interrupted {
		<-p.ended
	}
	p.cancel(nil)
	if _, restartable := p.sandbox.restartable.Load(p.supervisor); restartable && !interrupted {
		go p.keepSupervisor()
	} else {
		p.release()
	}
	for _, r := range p.outputs {
		_ = r.SetReadDeadline(time.Unix(1, 0)) // it may be closed already
	}
	copying.Wait()
	p.stdin.Close()
	return res
}

func (p *Process) copyOutput(w io.Writer, r *os.File) {
	buf := stdio.Buffers.Get().(*[]byte)
	defer stdio.Buffers.Put(buf)
	_, err := io.CopyBuffer(w, struct{ io.Reader }{r}, *buf)
	open := errors.Is(err, os.ErrDeadlineExceeded)
	for left, n := maxLeftover, 0; open && left > 0; left -= n {
		_ = linux.WithFD(r, func(fd int) (err error) { // n is negative if the pipe is empty
			n, err = unix.Read(fd, *buf)
			return err
		})
		if n <= 0 {
			open = n < 0
			break
		}
		_, err = w.Write((*buf)[:n])
		open = err == nil
	}
	switch {
	case p.terminal: // closing it before the command's end would send SIGHUP
	case open:
		go p.sandbox.discard(r)
	default:
		r.Close()
	}
}

// discard reads an output so that a background process does not die of SIGPIPE.
func (s *Sandbox) discard(r *os.File) {
	defer r.Close()
	defer s.discards.Add(-1)
	if s.discards.Add(1) > maxDiscards {
		return
	}
	for !s.over() && r.SetReadDeadline(time.Now().Add(time.Second)) == nil {
		if _, err := io.Copy(io.Discard, r); !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}

func (p *Process) result(rep protocol.Report, err error) Result {
	status, timedOut := syscall.WaitStatus(rep.Status), errors.Is(p.ctx.Err(), context.DeadlineExceeded)
	res, limits := Result{ExitCode: -1}, p.sandbox.limits
	var kills int64
	var pidsReached bool
	p.sandbox.withGroup(func() {
		kills = p.sandbox.group.OOMKills() - p.oomKills
		pidsReached = (err != nil || rep.Kind != protocol.ReportExited) && p.sandbox.group.PIDsReached()
	})
	outOfMemory := kills > 0
	if outOfMemory { // a pipeline or a build tool may hide it
		res.Message = fmt.Sprintf("while the command ran, the kernel killed %d of the sandbox's processes at its memory limit of %d MiB", kills, limits.MemoryBytes>>20)
	}
	switch {
	case timedOut:
		res.Reason, res.Message = EndTimeout, join("the command timed out", res.Message)
	case outOfMemory && (err != nil || status.Signal() == unix.SIGKILL || status.ExitStatus() == 128+9):
		res.Reason, res.Signal = EndOutOfMemory, "SIGKILL"
		res.Message = fmt.Sprintf("the task's processes and files together reached its memory limit of %d MiB", limits.MemoryBytes>>20)
	case pidsReached && (errors.Is(err, unix.ECONNRESET) || unix.Errno(rep.Errno) == unix.EAGAIN || p.terminal && p.stdin == nil && err != nil):
		res.Reason, res.Message = EndStartFailed, fmt.Sprintf("the task is at its limit of %d processes, and a command needs two more", limits.PIDs)
	case err != nil:
		res.Reason, res.Message = EndLost, "the task ended or was killed before the command finished"
	case rep.Kind == protocol.ReportExecFailed:
		res.Reason, res.Message = EndStartFailed, protocol.StartFailure(rep)
	case status.Signaled():
		res.Reason, res.Signal = EndSignal, unix.SignalName(status.Signal())
	default:
		res.Reason, res.ExitCode = EndExit, status.ExitStatus()
	}
	return res
}

// CloseStdout makes the command's further writes to its standard output fail, unless that is a terminal.
func (p *Process) CloseStdout() {
	if !p.terminal {
		p.outputs[0].Close()
	}
}

// HangUp closes the command's streams. Only a command in a terminal gets a signal, which is SIGHUP.
func (p *Process) HangUp() {
	p.stdin.Close()
	linux.CloseFiles(p.outputs)
}

// awaitOutputs is for Command.AwaitOutputs, once the command has exited.
func (p *Process) awaitOutputs(copied func()) {
	p.stdin.Close()
	stop := context.AfterFunc(p.ctx, p.HangUp)
	defer stop()
	copied()
}
