package launcher

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// This file is the launcher's side of Deadline.
//
// A freeze is in force once it has been written: like SIGKILL, it keeps every thread from
// returning to its program. The launcher does not wait for the cgroup to report itself frozen,
// which a thread delays for as long as it waits for a CPU or a disk.

// firstHeldFD leaves the low descriptors free. An init inherits all of the launcher's, and
// opens some more under its task's limit before it closes them.
const firstHeldFD = 512

// heldFence is one sandbox's deadline.
type heldFence struct {
	until   int64
	expired bool
	// With freeze and thaw, fds has the file to write them to. Otherwise it has the init's
	// pidfd and the list of the group's processes, or nothing for a sandbox on gVisor.
	freeze, thaw string
	fds          []int
}

func (l *launcher) addFence(req *protocol.FenceRequest, fds []int) error {
	f := &heldFence{until: req.Until, freeze: req.Freeze, thaw: req.Thaw}
	for _, fd := range fds {
		held, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, firstHeldFD)
		if err != nil {
			linux.CloseAll(f.fds)
			return fmt.Errorf("keep a sandbox's cgroup open (raise LimitNOFILE): %w", err)
		}
		f.fds = append(f.fds, held)
	}
	if err := f.enforce(linux.BootNanos()); err != nil {
		linux.CloseAll(f.fds)
		return err
	}
	if l.fences == nil {
		l.fences = map[uint64]*heldFence{}
	}
	l.fences[req.Fence] = f
	return nil
}

func (l *launcher) moveFences(moves []protocol.FenceMove) {
	for _, move := range moves {
		if f := l.fences[move.Fence]; f != nil {
			f.until = move.Until
		}
	}
}

func (l *launcher) removeFence(id uint64) {
	f := l.fences[id]
	if f == nil {
		return
	}
	if f.expired && f.thaw != "" {
		_ = f.write(f.thaw) // the node thaws it too, when it removes the group
	}
	linux.CloseAll(f.fds)
	delete(l.fences, id)
}

// enforceFences acts on the deadlines that have passed or moved, and returns the next one, or 0.
// After an error the launcher must exit, which kills every sandbox.
func (l *launcher) enforceFences() (next int64, err error) {
	now := linux.BootNanos()
	for _, f := range l.fences {
		if err := f.enforce(now); err != nil {
			return 0, err
		}
		if !f.expired && (next == 0 || f.until < next) {
			next = f.until
		}
	}
	return next, nil
}

func (f *heldFence) enforce(now int64) error {
	expired := f.until <= now
	if expired == f.expired {
		return nil
	}
	f.expired = expired
	switch {
	case f.freeze != "" && expired:
		return f.write(f.freeze)
	case f.freeze != "":
		return f.write(f.thaw)
	case expired:
		return f.kill()
	}
	return nil
}

func (f *heldFence) write(state string) error {
	for {
		_, err := unix.Write(f.fds[0], []byte(state))
		if err == nil {
			return nil
		}
		if err != unix.EINTR {
			return fmt.Errorf("write %s to a sandbox's freezer: %w", state, err)
		}
	}
}

// kill begins with the init, which would report the command's death as the task's own failure.
// The init takes the others along, but only once it gets a CPU.
func (f *heldFence) kill() error {
	if len(f.fds) == 0 {
		return errHoldOver // gVisor's processes are outside this pid namespace
	}
	err := unix.PidfdSendSignal(f.fds[0], unix.SIGKILL, nil, 0)
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("kill a sandbox at its deadline: %w", err)
	}
	var members strings.Builder
	buf := make([]byte, 4096)
	for {
		n, _ := unix.Read(f.fds[1], buf) // the init's death covers what is missed
		if n <= 0 {
			break
		}
		members.Write(buf[:n])
	}
	for line := range strings.Lines(members.String()) {
		digits, whole := strings.CutSuffix(line, "\n")
		if pid, _ := strconv.Atoi(digits); whole && pid > 1 {
			_ = unix.Kill(pid, unix.SIGKILL) // it may have died already
		}
	}
	return nil
}

// errHoldOver ends a launcher whose deadline has passed.
var errHoldOver = errors.New("the node did not renew its sandboxes' deadline: killing all of them")

// maxDeadlineWait bounds how late a deadline is enforced after the machine has slept,
// which a socket's timeout does not count. The kernel also rounds long timeouts up.
const maxDeadlineWait = 200 * time.Millisecond

// busyWait is how long the launcher waits for a further request without telling Go's scheduler. That
// would hand the thread's work to another and back, and keep its monitor awake, for each request.
const busyWait = 5 * time.Millisecond

// awaitRequest enforces the deadlines, and waits for a request until the next one at most.
func (l *launcher) awaitRequest() (arrived bool, err error) {
	next, err := l.enforceFences()
	if err != nil {
		return false, err
	}
	if l.until != 0 {
		if l.until <= linux.BootNanos() {
			return false, errHoldOver
		}
		next = min(cmp.Or(next, l.until), l.until)
	}
	wait := time.Hour
	if l.busy {
		wait = busyWait
	}
	if next != 0 {
		wait = min(wait, maxDeadlineWait, time.Duration(max(next-linux.BootNanos(), 0)))
	}
	socket := unix.PollFd{Fd: protocol.LauncherSock, Events: unix.POLLIN}
	timeout := unix.NsecToTimespec(int64(wait))
	var ready uintptr
	var errno unix.Errno
	if l.busy {
		ready, _, errno = unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&socket)), 1, uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	} else {
		ready, _, errno = unix.Syscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&socket)), 1, uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	}
	if errno != 0 && errno != unix.EINTR {
		return false, fmt.Errorf("wait for a request: %w", errno)
	}
	l.busy = errno == 0 && ready > 0
	return l.busy, nil
}
