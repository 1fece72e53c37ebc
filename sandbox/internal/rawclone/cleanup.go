package rawclone

import (
	"fmt"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/protocol"
)

// Cleanup is a process that outlives this one for a moment, however that ends. The
// kernel then kills the launcher and every sandbox, but what owes CPU time to its
// cgroup cannot die before that is paid back, which a task can make take minutes. So
// the cleanup process lifts the quotas, and ends. On cgroup v1 it also thaws the suspended
// sandboxes, which cannot die otherwise.
//
// It shares this process's memory and runs no Go but cleanupMain: it costs a
// process ID and three descriptors. One of them keeps the groups locked, so that the
// quotas that it lifts are never a successor's. In a list of processes it has the name
// of the node's other heir, whose memory is not counted either.
type Cleanup struct{ process sharedClone }

// What cleanupMain finds in the registers of its image.
const (
	regName = iota // the addresses of strings
	regFile
	regNone
	regNoneSize
	regLock // descriptors
	regNode
	regDir
)

// Further strings, whose addresses are in image.argv.
const (
	argFreezerDir = iota
	argFreezerFile
	argThawed
	argMembersFile
)

const thawedV1 = "THAWED"

// StartCleanup starts the process for the groups of one node.
func StartCleanup(q cgroup.Quotas) (*Cleanup, error) {
	im, err := NewImage()
	if err != nil {
		return nil, err
	}
	u := &Cleanup{sharedClone{im: im}}
	if err := u.start(q); err != nil {
		u.process.close()
		return nil, fmt.Errorf("start the process that kills sandboxes if the node dies: %w", err)
	}
	return u, nil
}

func (u *Cleanup) start(q cgroup.Quotas) error {
	dir, err := unix.Open(q.Dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	node, err := unix.PidfdOpen(os.Getpid(), 0)
	if err != nil {
		return err
	}
	defer unix.Close(node)
	im := u.process.im
	s := NewStepList(im, ThenExit)
	im.regs = [numRegs]uintptr{
		regName: s.str("holdfast-heir"), regFile: s.str(q.File), regNone: s.str(q.None), regNoneSize: uintptr(len(q.None)),
		regLock: uintptr(q.Lock), regNode: uintptr(node), regDir: uintptr(dir),
	}
	im.argv[argFreezerDir] = s.str(q.Freezer)
	im.argv[argFreezerFile] = s.str("freezer.state")
	im.argv[argThawed] = s.str(thawedV1)
	im.argv[argMembersFile] = s.str("cgroup.procs")
	return u.process.start(cleanupMain)
}

// End ends a cleanup process that is not needed. There may be none.
func (u *Cleanup) End() {
	if u != nil {
		u.process.close()
	}
}

// cleanupMain waits for the node's end and then lifts the quota of every group.
// The rules in doc.go bind it.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func cleanupMain(im *Image) {
	for i := uintptr(0); i < 3; i++ { // 0 to 2 are open in every process of Go: none of the three is one of them
		sys(unix.SYS_DUP3, im.regs[regLock+i], i, 0)
	}
	sys(unix.SYS_CLOSE_RANGE, 3, uintptr(^uint32(0)), 0)
	sys(unix.SYS_FCHDIR, 2, 0, 0) // and not in a folder that somebody wants to unmount
	sys(unix.SYS_PRCTL, unix.PR_SET_NAME, im.regs[regName], 0)
	for {
		im.iov[0] = 1 | unix.POLLIN<<32 // struct pollfd: the descriptor, and what is awaited
		if n, e := sys(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&im.iov)), 1, 0); e == 0 && n == 1 {
			break
		}
	}
	for {
		n, e := sys(unix.SYS_GETDENTS64, 2, uintptr(unsafe.Pointer(&im.msg)), protocol.MsgSize)
		if e != 0 || n == 0 || n > protocol.MsgSize {
			exit(0)
		}
		// struct linux_dirent64: 16 bytes, its own size, a type, and the name.
		for at := uintptr(0); at+20 < n; at += uintptr(im.msg[at+16]) | uintptr(im.msg[at+17])<<8 {
			if im.msg[at+19] != '.' { // nor the groups above, which are not ours
				lift(im, uintptr(unsafe.Pointer(&im.msg[at+19])))
				endSuspended(im, uintptr(unsafe.Pointer(&im.msg[at+19])))
				sys(unix.SYS_CLOSE_RANGE, 3, uintptr(^uint32(0)), 0)
			}
		}
	}
}

//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func lift(im *Image, name uintptr) {
	group, e := sys(unix.SYS_OPENAT, 2, name, unix.O_PATH|unix.O_DIRECTORY)
	if e != 0 {
		return // a file of the parent's
	}
	file, e := sys(unix.SYS_OPENAT, group, im.regs[regFile], unix.O_WRONLY)
	if e == syscall.Errno(0) {
		sys(unix.SYS_WRITE, file, im.regs[regNone], im.regs[regNoneSize])
		sys(unix.SYS_CLOSE, file, 0, 0)
	}
	sys(unix.SYS_CLOSE, group, 0, 0)
}

// endSuspended kills and thaws a group that is frozen on v1. The launcher's death may not have
// reached its processes yet, and they must not run again. The caller closes what it opens.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func endSuspended(im *Image, name uintptr) {
	freezers, e := sys(unix.SYS_OPENAT, 2, im.argv[argFreezerDir], unix.O_PATH|unix.O_DIRECTORY)
	if e != 0 {
		return
	}
	// A failed open gives no descriptor, so what follows it fails too.
	group, _ := sys(unix.SYS_OPENAT, freezers, name, unix.O_PATH|unix.O_DIRECTORY)
	state, _ := sys(unix.SYS_OPENAT, group, im.argv[argFreezerFile], unix.O_RDWR)
	_, e = sys(unix.SYS_READ, state, uintptr(unsafe.Pointer(&im.control)), 1)
	if e != 0 || im.control[0] == 'T' {
		return
	}
	group, _ = sys(unix.SYS_OPENAT, 2, name, unix.O_PATH|unix.O_DIRECTORY)
	members, _ := sys(unix.SYS_OPENAT, group, im.argv[argMembersFile], unix.O_RDONLY)
	for pid := uintptr(0); ; {
		n, e := sys(unix.SYS_READ, members, uintptr(unsafe.Pointer(&im.control)), 1)
		if e != 0 {
			return // the node's next start thaws it
		}
		if n == 0 {
			break
		}
		if im.control[0] != '\n' {
			pid = 10*pid + uintptr(im.control[0]-'0')
			continue
		}
		if pid > 1 {
			sys(unix.SYS_KILL, pid, uintptr(unix.SIGKILL), 0)
		}
		pid = 0
	}
	sys(unix.SYS_WRITE, state, im.argv[argThawed], uintptr(len(thawedV1)))
}
