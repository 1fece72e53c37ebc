package launcher

import (
	"maps"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// grants attaches the mounts that the node opened, already read-only where they
// must be. No path of the host is looked up here: there is none.
func (s *script) grants(l *launcher, mounts []protocol.MountTarget, fds []int, links []protocol.Link) {
	if last := len(mounts) - 1; last >= 0 && mounts[last].Root {
		s.rootFS(l, mounts[last], fds[last], mounts[:last], fds)
		return
	}
	own := len(links) > 0
	for _, m := range mounts {
		own = own || !layout.InScratch(m.Target)
	}
	if own {
		s.ownRoot(l)
		s.varTmp(mounts)
	}
	for i, m := range mounts {
		s.grant(m, fds[i])
	}
	s.coverTrustStores(mounts)
	s.links(links, mounts)
	if own {
		s.group = protocol.CtlReadOnly
		s.mount("make the root read-only", "", "/", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|linux.NoSuidNoDev, "")
		s.group = 0
	}
}

func (s *script) grant(m protocol.MountTarget, fd int) {
	if m.Nested {
		s.innerGrant(m, fd)
		return
	}
	s.makeParents(m.Target)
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

func (s *script) makeParents(target string) {
	for i := 1; i < len(target); i++ {
		if target[i] == '/' {
			// /tmp exists, and grants may share parents.
			s.do("make parents of "+target, unix.SYS_MKDIRAT, unix.AT_FDCWD, target[:i], 0o755).Maybe()
		}
	}
}

// links comes after the grants, so that no mount point is reached through one. It writes only to the
// root and to /tmp, which are new: the way to a link leads through no other mount, and no other link.
func (s *script) links(links []protocol.Link, mounts []protocol.MountTarget) {
	var taken []string
	for _, m := range mounts {
		if m.Target != "/tmp" {
			taken = append(taken, m.Target)
		}
	}
	for _, link := range links {
		ways := []string{link.Path}
		if linux.Within(link.Path, "/var/tmp") {
			ways = append(ways, strings.TrimPrefix(link.Path, "/var"))
		}
		leadsThrough := func(dir string) bool {
			return slices.ContainsFunc(ways, func(way string) bool { return linux.Within(way, dir) })
		}
		if !slices.ContainsFunc(taken, leadsThrough) {
			taken = append(taken, ways...)
			s.makeParents(link.Path)
			s.do("link "+link.Path, unix.SYS_SYMLINKAT, link.Target, unix.AT_FDCWD, link.Path).Maybe()
		}
	}
}

// ownRoot puts all that is mounted below / into a new root, in which there can be
// other mount points. The kernel takes every process along that has the old one:
// in a sandbox that waits, the init and the command's.
func (s *script) ownRoot(l *launcher) {
	s.do("open a root", unix.SYS_FSOPEN, "tmpfs", unix.FSOPEN_CLOEXEC).Into(rFile)
	for option := range strings.SplitSeq(rootSize+",mode=755", ",") {
		name, value, _ := strings.Cut(option, "=")
		s.do("set the root's "+name, unix.SYS_FSCONFIG, rFile, unix.FSCONFIG_SET_STRING, name, value, 0)
	}
	s.do("make a root", unix.SYS_FSCONFIG, rFile, unix.FSCONFIG_CMD_CREATE, 0, 0, 0)
	s.do("mount a root", unix.SYS_FSMOUNT, rFile, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV).Into(rRoot)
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

// openMountPoint leaves the mount point in rFile.
func (s *script) openMountPoint(target string) {
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS}
	raw := unsafe.Slice((*byte)(unsafe.Pointer(&how)), unsafe.Sizeof(how))
	s.do(protocol.MountPointStep+target, unix.SYS_OPENAT2, unix.AT_FDCWD, target, s.Bytes(raw), len(raw)).Into(rFile)
}

// innerGrant attaches a mount inside another. It looks for the mount point as the task's
// user, who may be the only one with access.
func (s *script) innerGrant(m protocol.MountTarget, fd int) {
	s.do("look as the task's group", unix.SYS_SETFSGID, s.gid)
	s.do("look as the task's user", unix.SYS_SETFSUID, s.uid)
	s.openMountPoint(m.Target)
	s.do("look as the launcher", unix.SYS_SETFSUID, 0)
	s.do("look as the launcher's group", unix.SYS_SETFSGID, 0)
	s.do(protocol.MountPointStep+m.Target, unix.SYS_MOVE_MOUNT, fd, "", rFile, "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
}

// rootFS replaces the root, and with it the host's system directories, and then
// attaches the grants.
func (s *script) rootFS(l *launcher, kind protocol.MountTarget, root int, mounts []protocol.MountTarget, fds []int) {
	if kind.NodePrograms {
		s.coverAccounts()
	}
	s.do("attach the image", unix.SYS_MOVE_MOUNT, root, "", unix.AT_FDCWD, "/", unix.MOVE_MOUNT_F_EMPTY_PATH)
	if kind.NodePrograms {
		s.carryNodePrograms(l, root)
	}
	for _, dir := range layout.CarriedDirs {
		if dir == "/tmp" && kind.OwnTmp {
			continue
		}
		s.do("move "+dir, unix.SYS_MOVE_MOUNT, unix.AT_FDCWD, dir, root, dir[1:], 0)
	}
	s.do("enter the image", unix.SYS_FCHDIR, root)
	s.pivot()
	for i, m := range mounts {
		if layout.InScratch(m.Target) || m.Nested {
			s.grant(m, fds[i])
		} else {
			s.do("attach the grant at "+m.Target, unix.SYS_MOVE_MOUNT, fds[i], "", unix.AT_FDCWD, m.Target, unix.MOVE_MOUNT_F_EMPTY_PATH)
		}
	}
	if kind.NodePrograms {
		s.coverTrustStores(mounts)
	}
}

// carryNodePrograms moves the node's directories into a root that is about to be entered.
func (s *script) carryNodePrograms(l *launcher, root int) {
	for _, dir := range l.base.dirs {
		if !slices.Contains(layout.CarriedDirs, dir) {
			s.do("move "+dir, unix.SYS_MOVE_MOUNT, unix.AT_FDCWD, dir, root, dir[1:], 0)
		}
	}
}
