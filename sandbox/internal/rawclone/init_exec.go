package rawclone

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/protocol"
)

// This is the init's side of Exec, under the rules in doc.go. The init forks a
// supervisor, which forks the command. Both inherit every restriction of the task,
// and nothing privileged ever enters a running sandbox.

// initSignals are those that the init blocks and waits for.
const initSignals = 1<<(unix.SIGCHLD-1) | 1<<(protocol.ExecSignal-1)

//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func blockSignals(im *Image, set uint64) {
	im.signals = set
	syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&im.signals)), 0, 8, 0, 0)
}

// awaitEvent sleeps until a child ends or requests arrive, and serves those.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func awaitEvent(im *Image) {
	sig, _, _ := syscall.RawSyscall6(unix.SYS_RT_SIGTIMEDWAIT, uintptr(unsafe.Pointer(&im.signals)), 0, 0, 8, 0, 0)
	for sig == uintptr(protocol.ExecSignal) {
		// sendPidfd has set up the rest of the header.
		im.hdr.ControlLen = unix.SizeofCmsghdr + 4*(1+protocol.NumStreams)
		if n, _ := sys(unix.SYS_RECVMSG, InitSock, uintptr(unsafe.Pointer(&im.hdr)), unix.MSG_DONTWAIT); n != 1 {
			return
		}
		if im.hdr.flags&unix.MSG_CTRUNC == 0 {
			// If this fails, the node sees the new socket close.
			cloneChild(unix.SYS_CLONE, uintptr(unix.SIGCHLD), uintptr(unsafe.Pointer(&im.initStack))+stackSize, 0, address(superviseMain), im)
		}
		sys(unix.SYS_CLOSE_RANGE, 0, InitSock-1, 0)
		sys(unix.SYS_CLOSE_RANGE, InitSock+1, uintptr(^uint32(0)), 0)
	}
}

// superviseMain starts one command, and reports its ID and the supervisor's own.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func superviseMain(im *Image) {
	fds := (*[1 + protocol.NumStreams]int32)(unsafe.Pointer(&im.control[unix.SizeofCmsghdr]))
	if _, e := sys(unix.SYS_DUP3, uintptr(fds[0]), InitSock, unix.O_CLOEXEC); e != 0 {
		exit(120)
	}
	if (*unix.Cmsghdr)(unsafe.Pointer(&im.control)).Len > unix.SizeofCmsghdr+4 {
		// They arrived in ascending order, so none is overwritten before its turn.
		for i := range protocol.NumStreams {
			sys(unix.SYS_DUP3, uintptr(fds[1+i]), uintptr(i), 0)
		}
	} else if e := openTerminal(im); e != 0 {
		say(im, protocol.ReportExecFailed, protocol.StageTerminal, e)
		exit(120)
	}
	sys(unix.SYS_CLOSE_RANGE, InitSock+1, uintptr(^uint32(0)), 0)
	im.failure[1] = 0
	sys(unix.SYS_PRCTL, unix.PR_SET_CHILD_SUBREAPER, 1, 0)
	blockSignals(im, 0)
	// With CLONE_VFORK this returns once the command is executed, or has failed.
	pid, e := cloned(cloneChild(unix.SYS_CLONE, uintptr(unix.SIGCHLD)|unix.CLONE_VM|unix.CLONE_VFORK, uintptr(unsafe.Pointer(&im.stack))+stackSize, 0, address(commandMain), im))
	if e != 0 {
		say(im, protocol.ReportExecFailed, protocol.StageFork, e)
		exit(121)
	}
	blockSignals(im, ^uint64(0))
	sys(unix.SYS_CLOSE_RANGE, 0, 2, 0)
	if im.failure[1] != 0 {
		sys(unix.SYS_WAIT4, pid, 0, 0)
		say(im, protocol.ReportExecFailed, im.failure[0], syscall.Errno(im.failure[1]))
		exit(0)
	}
	self, _ := sys(unix.SYS_GETPID, 0, 0, 0)
	im.report.Status = int32(self)
	say(im, protocol.ReportCommand, int32(pid), 0)
	supervise(im, pid)
}

// supervise reports the command's end. It adopts the command's orphans until the
// node closes the socket, so that the node can find them. If the command still runs
// then, its process group is killed.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func supervise(im *Image, pid uintptr) {
	im.signals = 1 << (unix.SIGCHLD - 1)
	ends, _, _ := syscall.RawSyscall6(unix.SYS_SIGNALFD4, ^uintptr(0), uintptr(unsafe.Pointer(&im.signals)), 8, unix.SFD_NONBLOCK, 0, 0)
	im.polls[0].Fd, im.polls[0].Events = int32(ends), unix.POLLIN
	im.polls[1].Fd, im.polls[1].Events, im.polls[1].Revents = InitSock, unix.POLLRDHUP, 0
	for im.polls[1].Revents == 0 {
		w, _, e := syscall.RawSyscall6(unix.SYS_WAIT4, ^uintptr(0), uintptr(unsafe.Pointer(&im.report.Status)), unix.WNOHANG|unix.WALL, uintptr(unsafe.Pointer(&im.usage)), 0, 0)
		if e == 0 && w != 0 {
			im.report.MaxRSS = max(im.report.MaxRSS, im.usage[4])
		}
		switch {
		case e != 0:
			exit(0) // no child is left
		case w == 0:
			sys(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&im.polls)), 2, 0)
			sys(unix.SYS_READ, ends, uintptr(unsafe.Pointer(&im.usage)), unsafe.Sizeof(im.usage))
		case w == pid:
			say(im, protocol.ReportExited, 0, 0)
			pid = 0
		}
	}
	if pid != 0 {
		sys(unix.SYS_KILL, -pid, uintptr(unix.SIGKILL), 0)
	}
	exit(0)
}

// openTerminal makes one of the sandbox's own pseudoterminals the three streams,
// and sends its master to the node.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func openTerminal(im *Image) syscall.Errno {
	master, e := sys(unix.SYS_OPENAT, 0, uintptr(unsafe.Pointer(unsafe.StringData("/dev/pts/ptmx\x00"))), unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK)
	if e != 0 {
		return e
	}
	im.status = 0
	sys(unix.SYS_IOCTL, master, unix.TIOCSPTLCK, uintptr(unsafe.Pointer(&im.status)))
	peer, e := sys(unix.SYS_IOCTL, master, unix.TIOCGPTPEER, unix.O_RDWR|unix.O_NOCTTY)
	if e != 0 {
		return e
	}
	im.pidfd = int32(master)
	sendPidfd(im, protocol.ReportCommand, 0)
	for fd := range uintptr(protocol.NumStreams) {
		sys(unix.SYS_DUP3, peer, fd, 0)
	}
	return 0
}
