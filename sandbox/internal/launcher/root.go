package launcher

import (
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/rawclone"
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
		if err == nil && l.class.Off&protocol.CtlHost != 0 {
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
	s := l.script(l.class.Off, rawclone.ThenHold)
	s.do("keep the socket", unix.SYS_DUP3, sock, rawclone.InitSock, unix.O_CLOEXEC)
	s.mount("mount the root", "tmpfs", baseStage, "tmpfs", linux.NoSuidNoDev, rootSize+",mode=755")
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
	s.mount("make the root read-only", "", "/", "", unix.MS_REMOUNT|unix.MS_RDONLY|linux.NoSuidNoDev, "")
	s.do("say that it stands", unix.SYS_WRITE, rawclone.InitSock, "x", 1)
	return s.End()
}

// ownDirs are where each sandbox has mounts of its own.
var ownDirs = []string{"/proc", "/tmp"}

const rootSize = "size=1m,nr_inodes=2k"

// root takes a copy of the template and adds what is each sandbox's own.
func (s *script) root(l *launcher, req *protocol.SandboxRequest, deviceMounts []int) {
	// A proc of another pid namespace shows other processes, and the kernel
	// refuses one while only a masked proc is in sight: so it comes while the
	// launcher's whole one is, among the launcher's mounts, and belongs to none yet.
	s.do("open a proc", unix.SYS_FSOPEN, "proc", unix.FSOPEN_CLOEXEC).Into(rFile)
	s.do("hide others in proc", unix.SYS_FSCONFIG, rFile, unix.FSCONFIG_SET_STRING, "hidepid", "2", 0)
	s.do("make proc", unix.SYS_FSCONFIG, rFile, unix.FSCONFIG_CMD_CREATE, 0, 0, 0)
	s.do("mount proc", unix.SYS_FSMOUNT, rFile, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC).Into(rProc)
	s.countPIDsFrom(l.nextLastPID())
	s.openView(req.View)
	s.do("enter the template of roots", unix.SYS_SETNS, l.root, unix.CLONE_NEWNS)
	if s.off&protocol.CtlHost != 0 { // who enters gets what was not dropped, and lies on top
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
	s.do("open the user sysctls", unix.SYS_OPENAT, unix.AT_FDCWD, "/proc/sys/user", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0).Into(rUserSysctl)
	if !req.NoNetwork {
		s.stamps()
		s.lowPorts()
	}
	s.group = protocol.CtlMask
	s.mount("bind /proc/sys", "/proc/sys", "/proc/sys", "", unix.MS_BIND, "")
	s.mount("make /proc/sys read-only", "", "/proc/sys", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|linux.NoSuidNoDev|unix.MS_NOEXEC, "")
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
func (s *script) varTmp(mounts []protocol.MountTarget) {
	if slices.ContainsFunc(mounts, func(m protocol.MountTarget) bool { return m.Target == "/var" || linux.Within(m.Target, "/var/tmp") }) {
		return
	}
	s.do("make /var", unix.SYS_MKDIRAT, unix.AT_FDCWD, "/var", 0o755)
	s.do("link /var/tmp", unix.SYS_SYMLINKAT, "/tmp", unix.AT_FDCWD, "/var/tmp")
}

// scratch mounts or remounts what the command may fill. Both are charged to the
// attempt's memory, so its limit holds for their sum.
func (s *script) scratch(what string, flags int, size int64) {
	options := fmt.Sprintf("size=%d,nr_inodes=%d,mode=1777", size, min(max(size/4096, 64), 256<<10))
	if s.off&protocol.CtlTmp != 0 {
		options = "size=0,nr_inodes=0,mode=1777" // no bounds
	}
	s.mount(what+"/tmp", "tmpfs", "/tmp", "tmpfs", flags|linux.NoSuidNoDev, options)
	s.mount(what+"/dev/shm", "tmpfs", "/dev/shm", "tmpfs", flags|linux.NoSuidNoDev|unix.MS_NOEXEC, options)
}

// pivot makes the work folder the root and lets go of what was above.
func (s *script) pivot() {
	s.do("pivot", unix.SYS_PIVOT_ROOT, ".", ".")
	s.group = protocol.CtlHost
	s.do("drop the old root", unix.SYS_UMOUNT2, ".", unix.MNT_DETACH)
	s.group = 0
	s.do("go to the root", unix.SYS_CHDIR, "/")
}

// readOnlyProc does for /proc what Landlock cannot where the whole root is writable:
// it keeps a task from lowering its oom_score_adj, among others.
func (s *script) readOnlyProc() {
	s.mount("bind /proc", "/proc", "/proc", "", unix.MS_BIND|unix.MS_REC, "")
	s.mount("make /proc read-only", "", "/proc", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|linux.NoSuidNoDev|unix.MS_NOEXEC, "")
}
