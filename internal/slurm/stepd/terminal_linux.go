package stepd

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"holdfast/internal/shell"

	"golang.org/x/sys/unix"
)

// This file has --pty for a task on a node other than srun's. It gets a terminal there, and srun's own passes on every byte.

type terminalSize = unix.Winsize

// terminalSettings are those of srun's terminal.
type terminalSettings struct {
	Modes unix.Termios
	Size  terminalSize
}

func sizeOfTerminal() *terminalSize {
	size, _ := unix.IoctlGetWinsize(syscall.Stdin, unix.TIOCGWINSZ) // it is zero after a hangup
	return size
}

// runInRemoteTerminal is srun's end.
func (s *step) runInRemoteTerminal(l *launch) error {
	t, err := newRemoteNode(s, l, s.shares[0])
	modes, modesErr := unix.IoctlGetTermios(syscall.Stdin, unix.TCGETS)
	if err := cmp.Or(err, modesErr); err != nil {
		return err
	}
	t.launch.Terminal = &terminalSettings{*modes, *sizeOfTerminal()}
	t.streams.Stdin, t.streams.Stdout, t.streams.Stderr = os.Stdin, os.Stdout, os.Stderr
	signals, resizes := shell.RelayedSignals(), make(chan os.Signal, 1)
	signal.Notify(resizes, syscall.SIGWINCH)
	go func() {
		for {
			select {
			case received := <-signals:
				t.obey(order{Signal: received.(syscall.Signal)})
			case <-resizes:
				t.obey(order{Resize: sizeOfTerminal()})
			}
		}
	}()
	raw := *modes
	raw.Iflag, raw.Oflag, raw.Lflag, raw.Cc[unix.VMIN], raw.Cc[unix.VTIME] = 0, 0, 0, 1, 0
	if err := unix.IoctlSetTermios(syscall.Stdin, unix.TCSETS, &raw); err != nil {
		return err
	}
	var status syscall.WaitStatus
	err = t.follow(func(r report) {
		if r.Kind == tasksStarted {
			announceLaunch()
		}
		status, s.status, s.outOfMemory = r.Status, statusOf(r.Status), r.OutOfMemory
	})
	_ = unix.IoctlSetTermios(syscall.Stdin, unix.TCSETS, modes) // it fails only after a hangup
	return cmp.Or(err, error(exitCode(shell.ExitCode(status))))
}

// terminalTask is the task's end.
type terminalTask struct {
	pid    int
	master *os.File
}

// startInNewTerminal needs this process to lead a session without a terminal. As in runInTerminal, the task shares its process group.
func (s *step) startInNewTerminal(env environ, settings *terminalSettings) (*terminalTask, error) {
	if err := s.enter(env); err != nil {
		return nil, err
	}
	master, terminal, err := openTerminal(settings)
	if err != nil {
		return nil, refuse("open a terminal: %w", err)
	}
	defer terminal.Close()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTSTP) // Ctrl-Z must not stop the copies
	pid, err := startTask(s.command, s.rankEnviron(0, env), [3]*os.File{terminal, terminal, terminal}, false)
	if err != nil {
		return nil, refusal{err}
	}
	announceTask(pid)
	return &terminalTask{pid, master}, nil
}

// openTerminal makes a new terminal the one that controls this process.
func openTerminal(settings *terminalSettings) (master, terminal *os.File, _ error) {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	index, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	err = cmp.Or(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0),
		unix.IoctlSetTermios(fd, unix.TCSETS, &settings.Modes), unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &settings.Size))
	if err != nil {
		return nil, nil, err
	}
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", index), os.O_RDWR, 0)
	return os.NewFile(uintptr(fd), "terminal"), terminal, err
}

func (t *terminalTask) obey(o order) {
	if o.Resize == nil {
		signalAll([]int{t.pid}, o.Signal)
	} else if raw, err := t.master.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.IoctlSetWinsize(int(fd), unix.TIOCSWINSZ, o.Resize) }) // any size is valid
	}
}

func (t *terminalTask) follow(pass func(report)) error {
	pass(report{Kind: tasksStarted})
	copied := make(chan struct{})
	// Each copy fails once nobody has the terminal open.
	go func() { _, _ = io.Copy(t.master, os.Stdin) }()
	go func() {
		defer close(copied)
		_, _ = io.Copy(os.Stdout, &taskOutput{pipe: t.master})
	}()
	status := awaitEnd(t.pid)
	_ = tell("relayed", t.pid)
	pass(report{Kind: taskEnded, Status: status})
	_ = t.master.SetReadDeadline(time.Now().Add(leftoverPause)) // a terminal can have one
	<-copied
	return nil
}
