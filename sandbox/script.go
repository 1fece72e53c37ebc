package sandbox

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"path"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// control is a part of the isolation that a test of this package can switch
// off, to show that the test would notice. Nothing outside can.
type control uint32

const (
	ctlNet control = 1 << iota
	ctlReadOnly
	ctlCaps
	ctlNoNewPrivs
	ctlSeccomp
	ctlUser   // user ID of its own and nested user namespace
	ctlMask   // covers over parts of proc
	ctlNested // no user namespaces below
	ctlLandlock
	ctlCgroups // handled by the node, as is the next
	ctlGrants  // read-only grants
	ctlNoSuid  // grants without setuid bits and file capabilities
	ctlLimits  // resource limits
	ctlDump    // an init that nobody may look into
	ctlPID     // a pid namespace of its own
	ctlIPC     // an ipc namespace of its own
	ctlEnter   // being in its cgroups at all
	ctlTmp     // bounds of /tmp, /dev/shm and the scratch folder
	ctlFDs     // an init without the launcher's descriptors
	ctlNoDev   // grants without devices
	ctlLinks   // sources of grants without symbolic links; handled by the node, as is the next
	ctlCheck   // the check of a spec
	ctlHost    // a launcher that let go of the host's tree; this and the rest by the launcher
	ctlSelf    // a program that cannot be written to
	ctlFresh   // network namespaces in which nothing happened
	ctlTime    // a time namespace for the sandboxes
	ctlPrivate // grants that nothing is mounted into later; handled by the node
	ctlStamps  // time stamps without the packets that they are of
	ctlDebt    // deaths that wait for no CPU quota; handled by the node
)

// taskID is the user and group of a task inside, unless Spec.User is set.
const taskID = 1000

// Registers of the script.
const (
	rFile reg = 1 + iota
	rSock
	rUserSysctl
	rRuleset
	rRoot
	rProc
	rView
)

// script is the steps of one child of the launcher.
type script struct {
	*stepList
	group control // of the steps that follow
	off   control // groups that a test switched off

	ruleFD   int // see the function
	uid, gid int // of the task, in the launcher's namespace
}

// script begins one in the memory of the launcher's last, whose names are good until then.
func (l *launcher) script(off control, then uintptr) *script {
	if l.steps == nil {
		l.steps = newStepList(l.im, then)
	}
	l.steps.reset(then)
	return &script{stepList: l.steps, off: off}
}

// do appends a step, unless a test has switched its group off.
func (s *script) do(name string, trap uintptr, args ...any) *step {
	if s.off&s.group != 0 {
		return &step{}
	}
	return s.add(name, trap, args...)
}

const plain = unix.MS_NOSUID | unix.MS_NODEV

// write writes the script of one init: everything between clone3 and the wait
// for the task. The order matters in the places that say so. It returns the
// names of the steps.
func (l *launcher) write(req *sandboxRequest, fds []int) ([]string, error) {
	s := l.script(req.Off, thenTask)
	s.ruleFD = ruleFD(fds)
	s.uid, s.gid = req.As.UID, req.As.GID
	sock, files := req.unpack(fds)
	s.do("keep the socket", unix.SYS_DUP3, sock, initSock, unix.O_CLOEXEC)
	s.do("die with the launcher", unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG, int(unix.SIGKILL))
	// Until the command's process has its session it is in this one's group: what is
	// sent to the group then must not reach the launcher.
	s.do("lead a process group", unix.SYS_SETPGID, 0, 0)
	s.cgroups(files.Cgroups)
	s.signals(l.ignored)
	s.root(l, req, files.DeviceTrees)
	s.attachCgroupView(req.CgroupView, files.CgroupView)
	s.account(req.Account)
	s.grants(l, req.Mounts, files.Mounts)
	if req.Writable && !req.WritableProc {
		s.readOnlyProc()
	}
	if !req.NoNetwork {
		s.group = ctlNet
		s.loopback()
		s.group = 0
	}
	s.do("set hostname", unix.SYS_SETHOSTNAME, "sandbox", len("sandbox"))
	s.group = ctlUser
	s.setIDs(req.As.UID, req.As.GID)
	if req.Account != nil {
		s.do("enter the account's user namespace", unix.SYS_SETNS, files.Account[0], unix.CLONE_NEWUSER)
	} else {
		s.ownUserNamespace(*cmp.Or(req.User, &userIDs{taskID, taskID}))
	}
	s.dropPrivileges(l.lastCap, req)
	s.group = ctlNoNewPrivs
	s.do("set no_new_privs", unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	s.rlimits(l.limits, req)
	s.landlock(l.landlock, req)
	for i, fd := range files.Streams { // in the place of the launcher's own
		s.do("take the command's streams", unix.SYS_DUP3, fd, i, 0)
	}
	s.group = ctlFDs
	s.do("close everything else", unix.SYS_CLOSE_RANGE, initSock+1, int(^uint32(0)), 0)
	s.group = 0
	s.seccomp(l.filters[filterKindOf(req)], req.Listener)
	return s.end()
}

// writeAttach writes the script of a process that adds grants to an init that
// waits already, and gives its scratch folders another size. No task has run in there: nobody can be in the way.
func (l *launcher) writeAttach(req *attachRequest, fds []int) ([]string, error) {
	s := l.script(req.Off, thenExit)
	s.uid, s.gid = req.As.UID, req.As.GID
	s.do("keep the socket", unix.SYS_DUP3, fds[0], initSock, unix.O_CLOEXEC)
	s.do("enter the sandbox's mounts", unix.SYS_SETNS, fds[1], unix.CLONE_NEWNS)
	if req.TmpBytes > 0 {
		s.scratch("resize ", unix.MS_REMOUNT, req.TmpBytes)
	}
	s.grants(l, req.Mounts, fds[2:])
	return s.end()
}

// cgroups enters the groups first, so that all memory that follows is theirs,
// and hides the path above them.
func (s *script) cgroups(fds []int) {
	s.group = ctlEnter
	for _, fd := range fds {
		s.do("enter the cgroup", unix.SYS_WRITE, fd, "0", 1)
	}
	s.group = 0
	s.do("unshare the cgroup namespace", unix.SYS_UNSHARE, unix.CLONE_NEWCGROUP)
	// The first to go when the host itself runs out of memory.
	s.do("open oom_score_adj", unix.SYS_OPENAT, unix.AT_FDCWD, "/proc/thread-self/oom_score_adj", unix.O_WRONLY, 0).maybe().into(rFile)
	s.do("write oom_score_adj", unix.SYS_WRITE, rFile, oomScore, len(oomScore)).maybe()
}

func (s *script) signals(ignored []int) {
	s.do("unblock all signals", unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, s.bytes(make([]byte, 8)), 0, 8)
	for _, sig := range ignored {
		// struct sigaction of the kernel: handler (SIG_DFL is 0), flags, restorer, mask
		s.do("restore signal", unix.SYS_RT_SIGACTION, sig, s.bytes(make([]byte, 32)), 0, 8)
	}
}

func (s *script) mount(name, source, target, fstype string, flags int, data string) {
	s.do(name, unix.SYS_MOUNT, source, target, fstype, flags, data)
}

func (s *script) loopback() {
	ifreq := make([]byte, 40) // struct ifreq: name, then flags
	copy(ifreq, "lo")
	binary.NativeEndian.PutUint16(ifreq[16:], unix.IFF_UP|unix.IFF_RUNNING)
	s.do("open a socket for lo", unix.SYS_SOCKET, unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0).into(rSock)
	s.do("bring lo up", unix.SYS_IOCTL, rSock, unix.SIOCSIFFLAGS, s.bytes(ifreq))
}

// stamps keeps packets out of sockets' queues of errors, which are charged to
// nobody. A packet's sender can ask for its time stamp in a way that no filter sees.
// The file is the network namespace's own; before Linux 6.18 it may be the machine's
// alone, and is not in sight here.
func (s *script) stamps() {
	s.group = ctlNet | ctlStamps
	s.do("open tstamp_allow_data", unix.SYS_OPENAT, unix.AT_FDCWD, "/proc/sys/net/core/tstamp_allow_data", unix.O_WRONLY|unix.O_CLOEXEC, 0).maybe().into(rFile)
	s.do("want time stamps without packets", unix.SYS_WRITE, rFile, "0", 1).maybe()
	s.group = 0
}

// setIDs gives up root of the launcher's namespace for a user of its own.
func (s *script) setIDs(uid, gid int) {
	// Ubuntu's AppArmor restricts a user namespace whose creator lacks CAP_SYS_ADMIN. Entering
	// one resets this bit and drops all capabilities in the launcher's namespace.
	const noSetuidFixup = 1 << 2
	s.do("keep capabilities until the unshare", unix.SYS_PRCTL, unix.PR_SET_SECUREBITS, noSetuidFixup)
	s.do("set group", unix.SYS_SETRESGID, gid, gid, gid)
	s.do("set user", unix.SYS_SETRESUID, uid, uid, uid)
}

// ownUserNamespace puts the user into a namespace where it is the only one and owns
// nothing: mounts, network and processes belong to the launcher's namespace.
func (s *script) ownUserNamespace(inside userIDs) {
	// Files in /proc/self belong to root while a process is not dumpable.
	s.do("be dumpable for the maps", unix.SYS_PRCTL, unix.PR_SET_DUMPABLE, 1)
	s.do("unshare the user namespace", unix.SYS_UNSHARE, unix.CLONE_NEWUSER)
	s.procFile("self/uid_map", fmt.Sprintf("%d %d 1", inside.UID, s.uid))
	s.procFile("self/setgroups", "deny")
	s.procFile("self/gid_map", fmt.Sprintf("%d %d 1", inside.GID, s.gid))
}

// dropPrivileges follows the entry into the sandbox's user namespace.
func (s *script) dropPrivileges(lastCap int, req *sandboxRequest) {
	s.watches(req.Watches)
	s.group = ctlNested
	if req.containers() {
		s.limitNamespaces(req.Namespaces)
	} else {
		s.do("open max_user_namespaces", unix.SYS_OPENAT, rUserSysctl, "max_user_namespaces", unix.O_WRONLY|unix.O_CLOEXEC, 0).into(rFile)
		s.do("forbid user namespaces below", unix.SYS_WRITE, rFile, "0", 1)
	}
	// A new user namespace starts with every capability and a full bounding set.
	s.dropBounding(lastCap)
	s.group = ctlCaps
	const bits = 0xef // NOROOT, NO_SETUID_FIXUP, NO_CAP_AMBIENT_RAISE, and the locks of all four
	s.do("lock securebits", unix.SYS_PRCTL, unix.PR_SET_SECUREBITS, bits)
	s.do("clear ambient capabilities", unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0)
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	s.do("drop capabilities", unix.SYS_CAPSET, s.bytes(unsafe.Slice((*byte)(unsafe.Pointer(&header)), unsafe.Sizeof(header))), s.bytes(make([]byte, 24)))
	s.group = ctlDump
	// The image holds the task's environment once it came.
	s.do("be undumpable", unix.SYS_PRCTL, unix.PR_SET_DUMPABLE, 0)
	s.group = 0
	// Changing the user cleared it.
	s.do("die with the launcher", unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG, int(unix.SIGKILL))
}

func (s *script) dropBounding(lastCap int) {
	s.group = ctlCaps
	for c := range lastCap + 1 {
		s.do("empty the bounding set", unix.SYS_PRCTL, unix.PR_CAPBSET_DROP, c)
	}
}

// procFile writes through the mount of proc that stays writable.
func (s *script) procFile(name, text string) {
	s.do("open /proc/"+name, unix.SYS_OPENAT, rProc, name, unix.O_WRONLY|unix.O_CLOEXEC, 0).into(rFile)
	s.do("write "+path.Base(name)+" "+strings.TrimSpace(text), unix.SYS_WRITE, rFile, text, len(text))
}
