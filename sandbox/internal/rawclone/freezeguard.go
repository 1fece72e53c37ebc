package rawclone

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// freezeGuard is a process that freezes something and thaws it again. The node does
// neither itself, so nothing stays frozen if the node dies or is stopped at any moment.
// The guard thaws when the node says so or dies, when the sandbox's init or the launcher
// ends, and after a timeout.
//
// Like the cleanup process, it shares the node's memory and runs no Go but its main function.
type freezeGuard struct {
	process sharedClone
	conn    *os.File
	target  *os.File
}

// GuardCall is a system call whose first argument is the target's descriptor.
type GuardCall struct {
	Trap    uintptr
	Request uintptr // of an ioctl
	Text    string  // for a write
}

// The descriptors of the guard.
const (
	guardTarget = iota
	guardNode
	guardInit
	guardLauncher
	guardFiles
)

// Where the guard finds its arguments in image.argv, after the descriptors.
const (
	argName   = guardFiles + iota
	argFreeze // a trap and two arguments
	_
	_
	argThaw // likewise
	_
	_
	argTimeout // a struct timespec
	_
	argPolls // three of struct pollfd
)

// What the node asks of the guard.
const (
	askThaw = iota
	askFreeze
)

// The exit codes of the guard.
const (
	guardReleased = iota
	guardFailed
	guardTimedOut
	guardOrphaned
)

// StartFreezeGuard returns once the freeze has been made. It takes over the target.
func StartFreezeGuard(target, init, launcher *os.File, freeze, thaw GuardCall, timeout time.Duration) (*freezeGuard, error) {
	im, err := NewImage()
	if err != nil {
		target.Close()
		return nil, err
	}
	g := &freezeGuard{process: sharedClone{im: im}, target: target}
	s := NewStepList(im, ThenExit)
	im.argv[argName] = s.str("holdfast-heir")
	for at, call := range map[int]GuardCall{argFreeze: freeze, argThaw: thaw} {
		im.argv[at] = call.Trap
		im.argv[at+1] = call.Request
		if call.Text != "" {
			im.argv[at+1] = s.str(call.Text)
			im.argv[at+2] = uintptr(len(call.Text))
		}
	}
	im.argv[argTimeout] = uintptr(timeout / time.Second)
	im.argv[argTimeout+1] = uintptr(timeout % time.Second)

	if err := g.start(init, launcher); err != nil {
		g.close()
		return nil, fmt.Errorf("start the process that guards a freeze: %w", err)
	}
	var status [1]byte
	if _, err := io.ReadFull(g.conn, status[:]); err != nil {
		return nil, errors.Join(err, g.Release())
	}
	if status[0] != 0 {
		g.close()
		return nil, syscall.Errno(status[0])
	}
	return g, nil
}

func (g *freezeGuard) start(init, launcher *os.File) error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	g.conn = os.NewFile(uintptr(pair[0]), "freeze guard")
	theirs := os.NewFile(uintptr(pair[1]), "node")
	defer theirs.Close()

	im := g.process.im
	for i, f := range [guardFiles]*os.File{g.target, theirs, init, launcher} {
		fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, guardFiles) // above the numbers that they are to get
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		im.argv[i] = uintptr(fd)
	}
	return g.process.start(freezeGuardMain)
}

// Repeat makes the freeze once more. If the node did, that could come after the guard's
// thaw, and last for good.
func (g *freezeGuard) Repeat() {
	_ = unix.Send(int(g.conn.Fd()), []byte{askFreeze}, unix.MSG_NOSIGNAL|unix.MSG_DONTWAIT) // release tells if it was gone
}

// Release ends the freeze, and returns an error if it had ended before.
func (g *freezeGuard) Release() error {
	defer g.close()
	_ = unix.Send(int(g.conn.Fd()), []byte{askThaw}, unix.MSG_NOSIGNAL) // its exit code tells if it was gone
	var status unix.WaitStatus
	for {
		if _, err := unix.Wait4(g.process.pid, &status, unix.WALL, nil); err != unix.EINTR {
			break
		}
	}
	g.process.pid = 0
	switch status.ExitStatus() {
	case guardReleased:
		return nil
	case guardTimedOut:
		return ErrFreezeTimeout
	case guardOrphaned:
		return ErrFreezeInterrupted
	}
	thaw := g.process.im.argv[argThaw:]
	_, _, _ = unix.Syscall(thaw[0], g.target.Fd(), thaw[1], thaw[2]) // it fails if nothing is frozen
	return errors.New("the process that guarded the freeze was killed")
}

func (g *freezeGuard) close() {
	g.process.close()
	linux.CloseFiles([]*os.File{g.conn, g.target})
}

// freezeGuardMain is bound by the rules in doc.go.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func freezeGuardMain(im *Image) {
	sys(unix.SYS_SETSID, 0, 0, 0) // a signal to the node's process group must miss it
	for fd := uintptr(0); fd < guardFiles; fd++ {
		sys(unix.SYS_DUP3, im.argv[fd], fd, 0)
	}
	sys(unix.SYS_CLOSE_RANGE, guardFiles, uintptr(^uint32(0)), 0)
	sys(unix.SYS_PRCTL, unix.PR_SET_NAME, im.argv[argName], 0)

	_, errno := sys(im.argv[argFreeze], guardTarget, im.argv[argFreeze+1], im.argv[argFreeze+2])
	im.msg[0] = byte(errno)
	sys(unix.SYS_WRITE, guardNode, uintptr(unsafe.Pointer(&im.msg)), 1)
	if errno != 0 {
		exit(guardFailed)
	}

	// A struct pollfd has the descriptor, what is awaited and what has happened. A hangup is always reported.
	im.argv[argPolls] = guardNode | unix.POLLIN<<32
	im.argv[argPolls+1] = guardInit
	im.argv[argPolls+2] = guardLauncher
	var ready uintptr
	for { // each poll reduces the timeout
		ready, errno = sys(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&im.argv[argPolls])), 3, uintptr(unsafe.Pointer(&im.argv[argTimeout])))
		if errno == unix.EINTR {
			continue
		}
		im.msg[0] = askThaw
		if im.argv[argPolls]>>48 == unix.POLLIN {
			sys(unix.SYS_READ, guardNode, uintptr(unsafe.Pointer(&im.msg)), 1)
		}
		if im.msg[0] == askThaw {
			break
		}
		sys(im.argv[argFreeze], guardTarget, im.argv[argFreeze+1], im.argv[argFreeze+2])
	}
	sys(im.argv[argThaw], guardTarget, im.argv[argThaw+1], im.argv[argThaw+2])
	switch {
	case ready == 0:
		exit(guardTimedOut)
	case im.argv[argPolls]>>48 == unix.POLLIN:
		exit(guardReleased)
	}
	exit(guardOrphaned)
}

// Why a freeze did not last until its thaw.
var (
	ErrFreezeTimeout     = errors.New("the freeze lasted too long")
	ErrFreezeInterrupted = errors.New("the sandbox ended while it was frozen")
)
