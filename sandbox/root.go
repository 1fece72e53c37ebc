package sandbox

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The root of a sandbox without grants is the launcher's template: a mount namespace
// that holds all but proc and the scratch folders, made once. An init takes a copy
// of it, which costs a third of what it would take to mount the same again. The
// folder / itself and the mount points below are then those of all sandboxes, on a
// file system that nobody can write to. Who needs other mount points gets a root of
// its own, see ownRoot.

// template makes that namespace and keeps it open.
func (l *launcher) template() error {
	err := l.withHolder(unix.CLONE_NEWNS, l.writeTemplate, func(proc string) (err error) {
		l.root, err = unix.Open(proc+"/ns/mnt", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err == nil && l.class.off&ctlHost != 0 {
			l.below, err = unix.Open(proc+"/root", unix.O_PATH|unix.O_CLOEXEC, 0)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("make the template of roots: %w", err)
	}
	return nil
}

func (l *launcher) writeTemplate(sock int) ([]string, error) {
	s := l.script(l.class.off, thenHold)
	s.do("keep the socket", unix.SYS_DUP3, sock, initSock, unix.O_CLOEXEC)
	s.mount("mount the root", "tmpfs", baseStage, "tmpfs", plain, rootSize+",mode=755")
	for _, dir := range l.base.dirs {
		s.do("make "+dir, unix.SYS_MKDIRAT, unix.AT_FDCWD, baseStage+dir, 0o755)
		s.mount("bind "+dir, dir, baseStage+dir, "", unix.MS_BIND|unix.MS_REC, "")
	}
	for name, to := range l.base.links {
		s.do("link "+name, unix.SYS_SYMLINKAT, to, unix.AT_FDCWD, baseStage+name)
	}
	for _, dir := range ownDirs {
		s.do("make "+dir, unix.SYS_MKDIRAT, unix.AT_FDCWD, baseStage+dir, 0o755)
	}
	s.do("enter the root", unix.SYS_CHDIR, baseStage)
	s.pivot()
	s.varTmp(nil)
	// The file system, not this mount of it: that stays true whatever is mounted.
	s.mount("make the root read-only", "", "/", "", unix.MS_REMOUNT|unix.MS_RDONLY|plain, "")
	s.do("say that it stands", unix.SYS_WRITE, initSock, "x", 1)
	return s.end()
}

// ownDirs are where each sandbox has mounts of its own.
var ownDirs = []string{"/proc", "/tmp"}

const rootSize = "size=1m,nr_inodes=2k"

// root takes a copy of the template and adds what is each sandbox's own.
func (s *script) root(l *launcher, req *sandboxRequest, deviceMounts []int) {
	// A proc of another pid namespace shows other processes, and the kernel
	// refuses one while only a masked proc is in sight: so it comes while the
	// launcher's whole one is, among the launcher's mounts, and belongs to none yet.
	s.do("open a proc", unix.SYS_FSOPEN, "proc", unix.FSOPEN_CLOEXEC).into(rFile)
	s.do("hide others in proc", unix.SYS_FSCONFIG, rFile, unix.FSCONFIG_SET_STRING, "hidepid", "2", 0)
	s.do("make proc", unix.SYS_FSCONFIG, rFile, unix.FSCONFIG_CMD_CREATE, 0, 0, 0)
	s.do("mount proc", unix.SYS_FSMOUNT, rFile, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC).into(rProc)
	s.countPIDsFrom(l.nextLastPID())
	s.openView(req.View)
	s.do("enter the template of roots", unix.SYS_SETNS, l.root, unix.CLONE_NEWNS)
	if s.off&ctlHost != 0 { // who enters gets what was not dropped, and lies on top
		s.do("find the root", unix.SYS_FCHDIR, l.below)
		s.do("go below", unix.SYS_CHROOT, ".")
	}
	s.do("unshare the mount namespace", unix.SYS_UNSHARE, unix.CLONE_NEWNS)
	s.do("attach proc", unix.SYS_MOVE_MOUNT, rProc, "", unix.AT_FDCWD, "/proc", unix.MOVE_MOUNT_F_EMPTY_PATH)
	s.attachDeviceTree(deviceMounts, "/dev")
	s.attachDeviceTree(deviceMounts, "/sys")
	s.attachView()
	if !req.GPU {
		s.coverCPUInfo()
	}
	// Kept open: below the read-only bind the file could not be written.
	s.do("open the user sysctls", unix.SYS_OPENAT, unix.AT_FDCWD, "/proc/sys/user", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0).into(rUserSysctl)
	if !req.NoNetwork {
		s.stamps()
		s.lowPorts()
	}
	s.group = ctlMask
	s.mount("bind /proc/sys", "/proc/sys", "/proc/sys", "", unix.MS_BIND, "")
	s.mount("make /proc/sys read-only", "", "/proc/sys", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|plain|unix.MS_NOEXEC, "")
	for _, f := range l.base.masks {
		s.mount("mask "+f, "/dev/null", f, "", unix.MS_BIND, "")
	}
	s.coverBootID()
	for _, d := range l.base.voids { // nothing is in /tmp, before the next step
		s.mount("mask "+d, "/tmp", d, "", unix.MS_BIND, "")
	}
	s.group = 0
	s.attachDeviceTree(deviceMounts, "/proc/driver")
	s.scratch("mount ", 0, req.TmpBytes)
	s.mount("mount /dev/pts", "devpts", "/dev/pts", "devpts", unix.MS_NOSUID|unix.MS_NOEXEC, ptsOptions)
}

// ptsOptions give a sandbox its own pseudoterminals. They are few because they come
// from one pool for the machine (kernel.pty.max) and no cgroup counts their buffers.
const ptsOptions = "newinstance,ptmxmode=0666,mode=0600,max=16"

// varTmp links /var/tmp to /tmp, unless a grant needs that path: no mount point
// may be reached through a link, or two grants could nest.
func (s *script) varTmp(mounts []mountTarget) {
	if slices.ContainsFunc(mounts, func(m mountTarget) bool { return m.Target == "/var" || within(m.Target, "/var/tmp") }) {
		return
	}
	s.do("make /var", unix.SYS_MKDIRAT, unix.AT_FDCWD, "/var", 0o755)
	s.do("link /var/tmp", unix.SYS_SYMLINKAT, "/tmp", unix.AT_FDCWD, "/var/tmp")
}

// scratch mounts or remounts what the command may fill. Both are charged to the
// attempt's memory, so its limit holds for their sum.
func (s *script) scratch(what string, flags int, size int64) {
	options := fmt.Sprintf("size=%d,nr_inodes=%d,mode=1777", size, min(max(size/4096, 64), 256<<10))
	if s.off&ctlTmp != 0 {
		options = "size=0,nr_inodes=0,mode=1777" // no bounds
	}
	s.mount(what+"/tmp", "tmpfs", "/tmp", "tmpfs", flags|plain, options)
	s.mount(what+"/dev/shm", "tmpfs", "/dev/shm", "tmpfs", flags|plain|unix.MS_NOEXEC, options)
}

// inScratch says whether a folder is one that every sandbox can have its own
// mount points in.
func inScratch(target string) bool { return within(target, "/tmp") || within(target, "/dev/shm") }

// grants attaches the mounts that the node opened, already read-only where they
// must be. No path of the host is looked up here: there is none.
func (s *script) grants(l *launcher, mounts []mountTarget, fds []int) {
	if last := len(mounts) - 1; last >= 0 && mounts[last].Root {
		s.rootFS(l, mounts[last], fds[last], mounts[:last], fds)
		return
	}
	own := false
	for _, m := range mounts {
		own = own || !inScratch(m.Target)
	}
	if own {
		s.ownRoot(l)
		s.varTmp(mounts)
	}
	for i, m := range mounts {
		s.grant(m, fds[i])
	}
	s.coverTrustStores(mounts)
	if own {
		s.group = ctlReadOnly
		s.mount("make the root read-only", "", "/", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|plain, "")
		s.group = 0
	}
}

func (s *script) grant(m mountTarget, fd int) {
	if m.Nested {
		s.innerGrant(m, fd)
		return
	}
	for i := 1; i < len(m.Target); i++ {
		if m.Target[i] == '/' {
			// /tmp exists, and grants may share parents.
			s.do("make parents of "+m.Target, unix.SYS_MKDIRAT, unix.AT_FDCWD, m.Target[:i], 0o755).maybe()
		}
	}
	switch {
	case m.Target == "/tmp": // a volume's, which covers the one in memory
	case m.Prepared:
	case m.Dir:
		s.do("make "+m.Target, unix.SYS_MKDIRAT, unix.AT_FDCWD, m.Target, 0o755)
	default:
		// Not open: a file open for writing keeps the root from becoming read-only.
		s.do("make "+m.Target, unix.SYS_MKNODAT, unix.AT_FDCWD, m.Target, unix.S_IFREG|0o444, 0)
	}
	s.do("attach the grant at "+m.Target, unix.SYS_MOVE_MOUNT, fd, "", unix.AT_FDCWD, m.Target, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// ownRoot puts all that is mounted below / into a new root, in which there can be
// other mount points. The kernel takes every process along that has the old one:
// in a sandbox that waits, the init and the command's.
func (s *script) ownRoot(l *launcher) {
	s.do("open a root", unix.SYS_FSOPEN, "tmpfs", unix.FSOPEN_CLOEXEC).into(rFile)
	for option := range strings.SplitSeq(rootSize+",mode=755", ",") {
		name, value, _ := strings.Cut(option, "=")
		s.do("set the root's "+name, unix.SYS_FSCONFIG, rFile, unix.FSCONFIG_SET_STRING, name, value, 0)
	}
	s.do("make a root", unix.SYS_FSCONFIG, rFile, unix.FSCONFIG_CMD_CREATE, 0, 0, 0)
	s.do("mount a root", unix.SYS_FSMOUNT, rFile, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV).into(rRoot)
	for _, name := range slices.Sorted(maps.Keys(l.base.links)) { // the same script each time: see bytes
		s.do("link "+name, unix.SYS_SYMLINKAT, l.base.links[name], rRoot, name[1:])
	}
	s.do("attach the root", unix.SYS_MOVE_MOUNT, rRoot, "", unix.AT_FDCWD, "/", unix.MOVE_MOUNT_F_EMPTY_PATH)
	for _, dirs := range [][]string{l.base.dirs, ownDirs} {
		for _, dir := range dirs {
			s.do("make "+dir, unix.SYS_MKDIRAT, rRoot, dir[1:], 0o755)
			s.do("move "+dir, unix.SYS_MOVE_MOUNT, unix.AT_FDCWD, dir, rRoot, dir[1:], 0)
		}
	}
	s.do("enter the root", unix.SYS_FCHDIR, rRoot)
	s.pivot()
}

// pivot makes the work folder the root and lets go of what was above.
func (s *script) pivot() {
	s.do("pivot", unix.SYS_PIVOT_ROOT, ".", ".")
	s.group = ctlHost
	s.do("drop the old root", unix.SYS_UMOUNT2, ".", unix.MNT_DETACH)
	s.group = 0
	s.do("go to the root", unix.SYS_CHDIR, "/")
}
