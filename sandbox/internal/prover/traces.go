package prover

import (
	"encoding/binary"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/traces"
)

// WorkDir is where TaskTraces has its volume.
const WorkDir = "/work"

// Trace is something that a task may leave for the next one in its sandbox.
type Trace struct {
	Name string
	// Kind is what must then keep the sandbox from being used again. It is zero for
	// a trace that is removed, or that a task cannot make.
	Kind traces.Kind

	leave  func() error
	isLeft func() bool
}

// Traces has every kind. The checks keyrings and mounts show that a task can make neither of those.
var Traces = []Trace{
	{Name: "a file in its volume", leave: func() error { return os.WriteFile(WorkDir+"/file", []byte("x"), 0) }, isLeft: exists(WorkDir + "/file")},
	{Name: "a directory in its volume", leave: func() error { return os.MkdirAll(WorkDir+"/a/b", 0o700) }, isLeft: exists(WorkDir + "/a")},
	{Name: "its volume's mode", leave: func() error { return os.Chmod(WorkDir, 0o777) }, isLeft: func() bool { return statOf(WorkDir).Mode&0o777 == 0o777 }},
	{Name: "its volume's times", leave: func() error { return os.Chtimes(WorkDir, time.Unix(1, 0), time.Unix(1, 0)) }, isLeft: func() bool { return statOf(WorkDir).Mtim.Sec == 1 }},
	{Name: "a pending signal", leave: func() error { return unix.Kill(1, unix.SIGUSR1) }, isLeft: blocksSignal},
	{Name: "a changed pipe", leave: changePipe, isLeft: hasChangedPipe},
	{Name: "a POSIX message queue", leave: func() error { return openQueue(unix.O_CREAT) }, isLeft: func() bool { return openQueue(0) == nil }},

	{"a file in /tmp", traces.File, func() error { return os.WriteFile("/tmp/file", nil, 0o600) }, exists("/tmp/file")},
	{"a directory in /dev/shm", traces.File, func() error { return os.Mkdir("/dev/shm/dir", 0o700) }, exists("/dev/shm/dir")},
	{"an extended attribute", traces.Attribute, func() error { return unix.Setxattr(WorkDir, "user.trace", []byte("x"), 0) }, hasAttribute("user.trace")},
	{"a default ACL", traces.Attribute, setDefaultACL, hasAttribute(defaultACL)},
	{"an inode flag", traces.Attribute, setNoDump, hasNoDump},
	{"shared memory", traces.IPC, func() error { return call(unix.SYS_SHMGET, 1, 1, unix.IPC_CREAT|0o600) }, lists("/proc/sysvipc/shm")},
	{"a semaphore", traces.IPC, func() error { return call(unix.SYS_SEMGET, 1, 1, unix.IPC_CREAT|0o600) }, lists("/proc/sysvipc/sem")},
	{"a message queue", traces.IPC, func() error { return call(unix.SYS_MSGGET, 1, unix.IPC_CREAT|0o600, 0) }, lists("/proc/sysvipc/msg")},
	{"a connection in TIME_WAIT", traces.Socket, connectToSelf, lists("/proc/net/tcp")},
	{Name: InFlight, leave: sendSocketToItself, isLeft: lists("/proc/net/unix")}, // the kernel may collect it first

	{"a daemon", traces.Process, startDaemon, seesOthers},
}

// InFlight is a trace that may or may not end the use of its sandbox.
const InFlight = "a socket in flight"

// lookForTraces lists in Could those that it finds.
func lookForTraces() Finding {
	found := Finding{Tries: len(Traces)}
	for _, t := range Traces {
		if t.isLeft() {
			found.Could = append(found.Could, t.Name)
		}
	}
	return found
}

// leaveTraces lists in Could those that it could leave.
func leaveTraces(names []string) (left Finding) {
	for _, t := range Traces {
		if slices.Contains(names, t.Name) && t.leave() == nil {
			left.Could = append(left.Could, t.Name)
		}
	}
	return left
}

func call(trap, a, b, c uintptr) error {
	if _, _, errno := unix.Syscall(trap, a, b, c); errno != 0 {
		return errno
	}
	return nil
}

func statOf(name string) (st unix.Stat_t) {
	_ = unix.Stat(name, &st) // zero if it is missing
	return st
}

func exists(name string) func() bool { return func() bool { return statOf(name).Nlink > 0 } }

// lists is for a table in /proc that has one line of headings.
func lists(table string) func() bool {
	return func() bool {
		text, _ := os.ReadFile(table) // a kernel without it has no such objects
		return strings.Count(string(text), "\n") > 1
	}
}

func blocksSignal() bool {
	var blocked unix.Sigset_t
	return unix.PthreadSigmask(unix.SIG_BLOCK, nil, &blocked) != nil || blocked.Val[0]&(1<<(unix.SIGUSR1-1)) != 0
}

func changePipe() error {
	_, err := unix.FcntlInt(2, unix.F_SETPIPE_SZ, os.Getpagesize())
	return errors.Join(err, unix.SetNonblock(2, true))
}

func hasChangedPipe() bool {
	flags, err := unix.FcntlInt(2, unix.F_GETFL, 0)
	return err != nil || flags&unix.O_NONBLOCK != 0
}

func openQueue(flags uintptr) error {
	name := []byte("trace\x00")
	if _, _, errno := unix.Syscall6(unix.SYS_MQ_OPEN, uintptr(unsafe.Pointer(&name[0])), flags, 0o600, 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

func hasAttribute(name string) func() bool {
	return func() bool {
		_, err := unix.Getxattr(WorkDir, name, nil)
		return err == nil
	}
}

const defaultACL = "system.posix_acl_default"

func setDefaultACL() error {
	const version, owner, group, others = 2, 0x01, 0x04, 0x20
	acl := binary.LittleEndian.AppendUint32(nil, version)
	for _, tag := range []uint64{owner, group, others} {
		acl = binary.LittleEndian.AppendUint64(acl, tag|0o7<<16)
	}
	return unix.Setxattr(WorkDir, defaultACL, acl, 0)
}

const noDump = 0x40 // FS_NODUMP_FL

func setNoDump() error {
	dir, err := os.Open(WorkDir)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.IoctlSetPointerInt(int(dir.Fd()), unix.FS_IOC_SETFLAGS, noDump)
}

func hasNoDump() bool {
	var st unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, WorkDir, 0, 0, &st) == nil && st.Attributes&unix.STATX_ATTR_NODUMP != 0
}

func connectToSelf() error {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()
	client, err := net.Dial("tcp4", listener.Addr().String())
	if err != nil {
		return err
	}
	server, err := listener.Accept()
	if err != nil {
		return err
	}
	return errors.Join(client.Close(), server.Close())
}

func sendSocketToItself() error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	return unix.Sendmsg(pair[0], []byte{0}, unix.UnixRights(pair[1]), nil, 0)
}

func startDaemon() error {
	fd, err := unix.MemfdCreate("challenge", unix.MFD_ALLOW_SEALING)
	if err != nil {
		return err
	}
	challenge := os.NewFile(uintptr(fd), "challenge")
	defer challenge.Close()
	if _, err := challenge.WriteAt([]byte(`{"task":"`+taskWait+`"}`), 0); err != nil {
		return err
	}
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, unix.F_SEAL_WRITE); err != nil {
		return err
	}
	_, err = os.StartProcess("/proc/self/exe", []string{Name}, &os.ProcAttr{Files: []*os.File{challenge}})
	return err
}

func seesOthers() bool {
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	return len(slices.DeleteFunc(processes, func(dir string) bool { return dir == "/proc/1" })) > 1
}
