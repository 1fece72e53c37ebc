package rawclone

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/protocol"
)

// InitSock is the descriptor of the init's socket after the script ran.
const InitSock = 3

//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func say(im *Image, kind int32, step int32, e syscall.Errno) {
	im.report.Kind, im.report.Step, im.report.Errno = kind, step, int32(e)
	sys(unix.SYS_WRITE, InitSock, uintptr(unsafe.Pointer(&im.report)), unsafe.Sizeof(im.report))
}

//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func initMain(im *Image) {
	for i := uintptr(0); i < im.nsteps && i < maxSteps; i++ {
		s := &im.steps[i]
		a := s.Args // changing the step itself would copy its page
		for j := range a {
			if r := s.Regs[j]; r != 0 {
				a[j] = im.regs[r&(numRegs-1)]
			}
		}
		r, _, e := syscall.RawSyscall6(s.Trap, a[0], a[1], a[2], a[3], a[4], a[5])
		if e != 0 && !s.Soft {
			say(im, protocol.ReportSetup, int32(s.ID), e)
			exit(120)
		}
		if s.Out != 0 {
			im.regs[s.Out&(numRegs-1)] = r
		}
	}
	for im.then == ThenHold {
		sys(unix.SYS_PPOLL, 0, 0, 0)
	}
	if im.then == ThenExit {
		say(im, protocol.ReportReady, 0, 0)
		exit(0)
	}
	initTask(im)
}

// initTask makes the command's process, which waits for the task, and reports
// its end. When it exits, the kernel kills everything in the pid namespace:
// daemons, stopped processes and whatever else the command left behind.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func initTask(im *Image) {
	pid, errno := cloneCommand(im)
	if errno != 0 {
		say(im, protocol.ReportExecFailed, protocol.StageFork, errno)
		exit(121)
	}
	// Only the command may hold the streams, or the node never sees their end.
	sys(unix.SYS_CLOSE_RANGE, 0, 2, 0)
	blockSignals(im, initSignals)
	sendPidfd(im, protocol.ReportCommand, 0)
	left := int32(protocol.LeftNothing)
	for pid != 0 {
		sys(unix.SYS_CLOSE, uintptr(im.pidfd), 0, 0)
		awaitCommand(im, pid)
		left, pid = leftBehind(im), 0
		flags := taskFlags(im)
		if flags&protocol.TaskReusable != 0 && (left == protocol.LeftNothing || flags&protocol.TaskKeepsProcesses != 0) {
			pid = prepareNext(im, flags)
		}
		if pid != 0 {
			sendPidfd(im, protocol.ReportExited, protocol.LeftNothing)
		}
	}
	say(im, protocol.ReportExited, left, 0)
	if left == protocol.LeftNothing {
		// Our end takes the kernel longer than all that the command did, and the
		// node is to get the processor first. It kills us, or dies.
		sys(unix.SYS_READ, InitSock, uintptr(unsafe.Pointer(&im.status)), unsafe.Sizeof(im.status))
		exit(0)
	}
	// The other processes may be in their grace period. If not, the node kills us.
	for {
		if _, e := sys(unix.SYS_WAIT4, ^uintptr(0), 0, unix.WALL); e != 0 && e != syscall.EINTR {
			exit(0)
		}
	}
}

// cloneCommand makes the command's process. It borrows our memory until it executes the command or
// exits: no page tables are copied, and its failure is found here. It is made before
// the task comes, so that a warm start waits for no fork; with CLONE_VFORK we
// would sleep in a state that counts as load.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func cloneCommand(im *Image) (pid uintptr, e syscall.Errno) {
	stack := uintptr(unsafe.Pointer(&im.stack)) + unsafe.Sizeof(im.stack)
	return cloned(cloneChild(unix.SYS_CLONE, uintptr(unix.SIGCHLD)|unix.CLONE_VM|unix.CLONE_PIDFD, stack, uintptr(unsafe.Pointer(&im.pidfd)), address(commandMain), im))
}

//go:nosplit
//go:norace
//go:nocheckptr
func taskFlags(im *Image) uint32 { return (*[protocol.TaskHead / 4]uint32)(unsafe.Pointer(&im.msg))[4] }

// awaitCommand serves Exec until the command has ended, and fills in the report of that.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func awaitCommand(im *Image, pid uintptr) {
	for {
		w, _, e := syscall.RawSyscall6(unix.SYS_WAIT4, ^uintptr(0), uintptr(unsafe.Pointer(&im.status)), unix.WNOHANG, uintptr(unsafe.Pointer(&im.usage)), 0, 0)
		if e == syscall.EINTR {
			continue
		}
		if e != 0 {
			exit(122)
		}
		if w == pid {
			break
		}
		if w == 0 {
			awaitEvent(im)
		}
	}
	switch {
	case im.failure[0] == protocol.StageGone:
		exit(0) // the node changed its mind or died
	case im.failure[1] != 0:
		say(im, protocol.ReportExecFailed, im.failure[0], syscall.Errno(im.failure[1]))
		exit(121)
	}
	im.report.Status = im.status
	im.report.User = im.usage[0]*1e6 + im.usage[1]
	im.report.System = im.usage[2]*1e6 + im.usage[3]
	im.report.MaxRSS = im.usage[4]
	im.report.TmpFull = isFull(im, "/tmp\x00")
	im.report.ShmFull = isFull(im, "/dev/shm\x00")
}

// isFull returns 1 if the file system at path, which ends in NUL, is out of space or inodes.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func isFull(im *Image, path string) int64 {
	_, e := sys(unix.SYS_STATFS, uintptr(unsafe.Pointer(unsafe.StringData(path))), uintptr(unsafe.Pointer(&im.tmp)), 0)
	if e == 0 && im.tmp.Blocks != 0 && (im.tmp.Bavail == 0 || im.tmp.Ffree == 0) {
		return 1
	}
	return 0
}

// leftBehind tells whether anything but the init lives in the pid namespace.
// Orphans become the init's children, and nobody comes in from outside: without
// children it is alone.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func leftBehind(im *Image) int32 {
	for range maxZombies {
		w, _, e := syscall.RawSyscall6(unix.SYS_WAIT4, ^uintptr(0), uintptr(unsafe.Pointer(&im.status)), unix.WNOHANG|unix.WALL, 0, 0, 0)
		if e == syscall.ECHILD {
			return protocol.LeftNothing
		}
		if e != 0 || w == 0 {
			break
		}
	}
	return protocol.LeftPerhaps
}

// commandMain is the command's process until it executes the command. Of the
// image it uses what the init does not.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func commandMain(im *Image) {
	sys(unix.SYS_SETSID, 0, 0, 0)
	n, e := readTask(im)
	switch {
	case e != 0 || n == 0:
		im.failure[0] = protocol.StageGone
	case im.taskHdr.flags&unix.MSG_CTRUNC != 0 || !parse(im, n):
		im.failure[0], im.failure[1] = protocol.StageMessage, int32(syscall.EBADMSG)
	default:
		execTask(im)
	}
	exit(127)
}

// execTask returns when the command cannot be executed.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func execTask(im *Image) {
	flags := taskFlags(im)
	for flags&protocol.TaskIdle != 0 {
		sys(unix.SYS_CLOSE, InitSock, 0, 0)
		sys(unix.SYS_PPOLL, 0, 0, 0)
	}
	if flags&protocol.TaskTerminal != 0 {
		sys(unix.SYS_IOCTL, 0, unix.TIOCSCTTY, 0)
	}
	if flags&protocol.TaskJoined != 0 {
		sys(unix.SYS_DUP3, 1, 2, 0)
	}
	im.failure[0] = protocol.StageWorkDir
	_, e := sys(unix.SYS_CHDIR, uintptr(unsafe.Pointer(&im.msg[protocol.TaskHead])), 0, 0)
	if e == 0 {
		im.failure[0] = protocol.StageExec
		e = syscall.ENOENT
		for i := 0; i < protocol.MaxCandidates && im.cands[i] != 0; i++ {
			_, last := sys(unix.SYS_EXECVE, im.cands[i], uintptr(unsafe.Pointer(&im.argv)), uintptr(unsafe.Pointer(&im.envv)))
			// As execvp: a file that may not be run says more than a missing one.
			if last != syscall.ENOENT && last != syscall.ENOTDIR {
				e = last
				if last != syscall.EACCES {
					break
				}
			}
		}
	}
	im.failure[1] = int32(e)
}

// parse finds the strings in a message of n bytes.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func parse(im *Image, n uintptr) bool {
	head := (*[protocol.TaskHead / 4]uint32)(unsafe.Pointer(&im.msg))
	if n <= protocol.TaskHead || n > protocol.MsgSize || uintptr(head[3]) != n || im.msg[n-1] != 0 {
		return false
	}
	if head[0] > protocol.MaxCandidates || head[1] > protocol.MaxCommand || head[2] > protocol.MaxEnv {
		return false
	}
	im.cands[head[0]], im.argv[head[1]], im.envv[head[2]] = 0, 0, 0 // Exec inherits the task's lists
	at := uintptr(protocol.TaskHead)
	for at < n && im.msg[at] != 0 { // the work folder
		at++
	}
	at++
	for list := 0; list < 3; list++ {
		for i := uint32(0); i < head[list]; i++ {
			if at >= n {
				return false
			}
			p := uintptr(unsafe.Pointer(&im.msg)) + at
			switch list {
			case 0:
				im.cands[i] = p
			case 1:
				im.argv[i] = p
			default:
				im.envv[i] = p
			}
			for at < n && im.msg[at] != 0 {
				at++
			}
			at++
		}
	}
	return at == n
}

// sendPidfd sends a report with the pidfd of the command's process,
// with which the node can send it a signal. That process may not have run yet.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func sendPidfd(im *Image, kind, step int32) {
	im.report.Kind, im.report.Step, im.report.Errno = kind, step, 0
	im.iov = [2]uintptr{uintptr(unsafe.Pointer(&im.report)), unsafe.Sizeof(im.report)}
	im.hdr.Iov, im.hdr.IovLen = uintptr(unsafe.Pointer(&im.iov)), 1
	c := (*unix.Cmsghdr)(unsafe.Pointer(&im.control))
	c.Len, c.Level, c.Type = unix.SizeofCmsghdr+4, unix.SOL_SOCKET, unix.SCM_RIGHTS
	*(*int32)(unsafe.Pointer(&im.control[unix.SizeofCmsghdr])) = im.pidfd
	im.hdr.Control, im.hdr.ControlLen = uintptr(unsafe.Pointer(&im.control)), unix.SizeofCmsghdr+8
	sys(unix.SYS_SENDMSG, InitSock, uintptr(unsafe.Pointer(&im.hdr)), 0)
}

// maxZombies bounds how many dead orphans an init reaps before it gives up
// looking; the kernel reaps the rest.
const maxZombies = 4096
