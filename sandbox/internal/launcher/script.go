package launcher

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"path"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/rawclone"
)

// Registers of the script.
const (
	rFile rawclone.Reg = 1 + iota
	rSock
	rUserSysctl
	rRuleset
	rRoot
	rProc
	rView
)

// script is the steps of one child of the launcher.
type script struct {
	*rawclone.StepList
	group protocol.Control // of the steps that follow
	off   protocol.Control // groups that a test switched off

	ruleFD   int // see the function
	uid, gid int // of the task, in the launcher's namespace
}

// script begins one in the memory of the launcher's last, whose names are good until then.
func (l *launcher) script(off protocol.Control, then uintptr) *script {
	if l.steps == nil {
		l.steps = rawclone.NewStepList(l.im, then)
	}
	l.steps.Reset(then)
	return &script{StepList: l.steps, off: off}
}

// do appends a step, unless a test has switched its group off.
func (s *script) do(name string, trap uintptr, args ...any) *rawclone.Step {
	if s.off&s.group != 0 {
		return &rawclone.Step{}
	}
	return s.Add(name, trap, args...)
}

// write writes the script of one init: everything between clone3 and the wait
// for the task. The order matters in the places that say so. It returns the
// names of the steps.
func (l *launcher) write(req *protocol.SandboxRequest, fds []int) ([]string, error) {
	s := l.script(req.Off, rawclone.ThenTask)
	s.ruleFD = ruleFD(fds)
	s.uid, s.gid = req.As.UID, req.As.GID
	sock, files := req.Unpack(fds)
	s.do("keep the socket", unix.SYS_DUP3, sock, rawclone.InitSock, unix.O_CLOEXEC)
	s.do("die with the launcher", unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG, int(unix.SIGKILL))
	// Until the command's process has its session it is in this one's group: what is
	// sent to the group then must not reach the launcher.
	s.do("lead a process group", unix.SYS_SETPGID, 0, 0)
	if req.SharesIPC {
		s.do("enter the shared IPC namespace", unix.SYS_SETNS, files.IPC[0], unix.CLONE_NEWIPC)
	}
	s.cgroups(files.Cgroups)
	s.signals(l.ignored)
	s.root(l, req, files.DeviceTrees)
	s.attachCgroupView(req.CgroupView, files.CgroupView)
	s.account(req.Account)
	s.grants(l, req.Mounts, files.Mounts, req.Links)
	if req.Member != "" {
		s.coverForMember()
	}
	if req.Writable && !req.WritableProc {
		s.readOnlyProc()
	}
	if !req.NoNetwork {
		s.group = protocol.CtlNet
		s.loopback()
		s.group = 0
	}
	hostname := cmp.Or(req.Member, "sandbox")
	if req.Account != nil {
		hostname = cmp.Or(req.Account.Hostname, hostname)
	}
	s.do("set hostname", unix.SYS_SETHOSTNAME, hostname, len(hostname))
	s.group = protocol.CtlUser
	s.setIDs(req.As.UID, req.As.GID)
	if req.Account != nil {
		s.do("enter the account's user namespace", unix.SYS_SETNS, files.Account[0], unix.CLONE_NEWUSER)
	} else {
		s.ownUserNamespace(*cmp.Or(req.User, &linux.UserIDs{UID: layout.TaskID, GID: layout.TaskID}))
	}
	s.dropPrivileges(l.lastCap, req)
	s.group = protocol.CtlNoNewPrivs
	s.do("set no_new_privs", unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	s.rlimits(l.limits, req)
	s.landlock(l.landlock, req)
	for i, fd := range files.Streams { // in the place of the launcher's own
		s.do("take the command's streams", unix.SYS_DUP3, fd, i, 0)
	}
	s.group = protocol.CtlFDs
	s.do("close everything else", unix.SYS_CLOSE_RANGE, rawclone.InitSock+1, int(^uint32(0)), 0)
	s.group = 0
	s.seccomp(l.filters[filterKindOf(req)], req.Listener)
	return s.End()
}

// writeAttach writes the script of a process that adds grants to an init that
// waits already, and gives its scratch folders another size. No task has run in there: nobody can be in the way.
func (l *launcher) writeAttach(req *protocol.AttachRequest, fds []int) ([]string, error) {
	s := l.script(req.Off, rawclone.ThenExit)
	s.uid, s.gid = req.As.UID, req.As.GID
	s.do("keep the socket", unix.SYS_DUP3, fds[0], rawclone.InitSock, unix.O_CLOEXEC)
	s.do("enter the sandbox's mounts", unix.SYS_SETNS, fds[1], unix.CLONE_NEWNS)
	if req.TmpBytes > 0 {
		s.scratch("resize ", unix.MS_REMOUNT, req.TmpBytes)
	}
	s.grants(l, req.Mounts, fds[2:], nil)
	return s.End()
}

// cgroups enters the groups first, so that all memory that follows is theirs,
// and hides the path above them.
func (s *script) cgroups(fds []int) {
	s.group = protocol.CtlEnter
	for _, fd := range fds {
		s.do("enter the cgroup", unix.SYS_WRITE, fd, "0", 1)
	}
	s.group = 0
	s.do("unshare the cgroup namespace", unix.SYS_UNSHARE, unix.CLONE_NEWCGROUP)
	// The first to go when the host itself runs out of memory.
	s.do("open oom_score_adj", unix.SYS_OPENAT, unix.AT_FDCWD, "/proc/thread-self/oom_score_adj", unix.O_WRONLY, 0).Maybe().Into(rFile)
	s.do("write oom_score_adj", unix.SYS_WRITE, rFile, layout.OOMScore, len(layout.OOMScore)).Maybe()
}

func (s *script) signals(ignored []int) {
	s.do("unblock all signals", unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, s.Bytes(make([]byte, 8)), 0, 8)
	for _, sig := range ignored {
		// struct sigaction of the kernel: handler (SIG_DFL is 0), flags, restorer, mask
		s.do("restore signal", unix.SYS_RT_SIGACTION, sig, s.Bytes(make([]byte, 32)), 0, 8)
	}
}

func (s *script) mount(name, source, target, fstype string, flags int, data string) {
	s.do(name, unix.SYS_MOUNT, source, target, fstype, flags, data)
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
func (s *script) ownUserNamespace(inside linux.UserIDs) {
	// Files in /proc/self belong to root while a process is not dumpable.
	s.do("be dumpable for the maps", unix.SYS_PRCTL, unix.PR_SET_DUMPABLE, 1)
	s.do("unshare the user namespace", unix.SYS_UNSHARE, unix.CLONE_NEWUSER)
	s.procFile("self/uid_map", fmt.Sprintf("%d %d 1", inside.UID, s.uid))
	s.procFile("self/setgroups", "deny")
	s.procFile("self/gid_map", fmt.Sprintf("%d %d 1", inside.GID, s.gid))
}

// dropPrivileges follows the entry into the sandbox's user namespace.
func (s *script) dropPrivileges(lastCap int, req *protocol.SandboxRequest) {
	s.watches(req.Watches)
	s.group = protocol.CtlNested
	if req.Containers() {
		s.limitNamespaces(req.Namespaces)
	} else {
		s.do("open max_user_namespaces", unix.SYS_OPENAT, rUserSysctl, "max_user_namespaces", unix.O_WRONLY|unix.O_CLOEXEC, 0).Into(rFile)
		s.do("forbid user namespaces below", unix.SYS_WRITE, rFile, "0", 1)
	}
	// A new user namespace starts with every capability and a full bounding set.
	s.dropBounding(lastCap)
	s.group = protocol.CtlCaps
	const bits = 0xef // NOROOT, NO_SETUID_FIXUP, NO_CAP_AMBIENT_RAISE, and the locks of all four
	s.do("lock securebits", unix.SYS_PRCTL, unix.PR_SET_SECUREBITS, bits)
	s.do("clear ambient capabilities", unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0)
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	s.do("drop capabilities", unix.SYS_CAPSET, s.Bytes(unsafe.Slice((*byte)(unsafe.Pointer(&header)), unsafe.Sizeof(header))), s.Bytes(make([]byte, 24)))
	s.group = protocol.CtlDump
	// The image holds the task's environment once it came.
	s.do("be undumpable", unix.SYS_PRCTL, unix.PR_SET_DUMPABLE, 0)
	s.group = 0
	// Changing the user cleared it.
	s.do("die with the launcher", unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG, int(unix.SIGKILL))
}

func (s *script) dropBounding(lastCap int) {
	s.group = protocol.CtlCaps
	for c := range lastCap + 1 {
		s.do("empty the bounding set", unix.SYS_PRCTL, unix.PR_CAPBSET_DROP, c)
	}
}

// procFile writes through the mount of proc that stays writable.
func (s *script) procFile(name, text string) {
	s.do("open /proc/"+name, unix.SYS_OPENAT, rProc, name, unix.O_WRONLY|unix.O_CLOEXEC, 0).Into(rFile)
	s.do("write "+path.Base(name)+" "+strings.TrimSpace(text), unix.SYS_WRITE, rFile, text, len(text))
}

// account comes before the grants, whose mount points are looked up with its groups.
func (s *script) account(a *protocol.AccountSetup) {
	if a == nil {
		return
	}
	var list []byte
	for _, gid := range a.Groups {
		list = binary.NativeEndian.AppendUint32(list, gid)
	}
	s.do("set groups", unix.SYS_SETGROUPS, len(a.Groups), s.Bytes(list))
	if a.Passwd != "" {
		s.coverFile("/etc/passwd", a.Passwd)
		s.coverFile("/etc/group", a.Group)
	}
	if a.Hostname != "" {
		s.coverFile("/etc/hostname", a.Hostname+"\n")
		s.coverFile("/etc/hosts", layout.HostsWith(a.Hostname))
	}
}
