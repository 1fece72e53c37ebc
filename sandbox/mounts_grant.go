package sandbox

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// openGrant opens the source of a grant as a detached mount of its own: no
// later change of the path reaches it. The path is walked without following any
// symbolic link, so that nobody who may write to a folder on the way, for
// example another task with a writable grant, can point it elsewhere.
//
// owner makes a user namespace for an idmapped mount; it is called only when
// one is needed.
func openGrant(m Mount, field string, owner func(uid, gid uint32) (int, error)) (fd int, dir bool, err error) {
	if m.self {
		fd, err := grantSelf()
		return fd, false, err
	}
	var src int
	err = m.account.call(func() (err error) {
		src, err = openSource(m)
		return err
	})
	if errors.Is(err, unix.ELOOP) {
		return -1, false, invalid(field, "%s has a symbolic link in it: give the path that it leads to", m.Source)
	}
	if blamesPath(err) {
		return -1, false, invalid(field, "open %s: %v", m.Source, err)
	}
	if err != nil {
		return -1, false, fmt.Errorf("open grant %s: %w", m.Source, err)
	}
	defer unix.Close(src)
	var st unix.Stat_t
	if err := unix.Fstat(src, &st); err != nil {
		return -1, false, fmt.Errorf("inspect grant %s: %w", m.Source, err)
	}
	if err := grantable(src, st, m, field); err != nil {
		return -1, false, err
	}
	actsAs := User{st.Uid, st.Gid}
	var permitted *permittedDir
	if m.Permitted != "" {
		permitted, err = openPermitted(m, st, field)
		if err != nil {
			return -1, false, err
		}
		defer unix.Close(permitted.fd)
		actsAs = permitted.owner
	}
	tree, err := unix.OpenTree(src, "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH)
	if err != nil {
		return -1, false, fmt.Errorf("clone a mount of grant %s: %w", m.Source, err)
	}
	defer func() {
		if err != nil {
			unix.Close(tree)
		}
	}()
	// Private, or what the host mounts below the source later would come with it,
	// without any of these.
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV, Propagation: unix.MS_PRIVATE}
	if m.off&protocol.CtlPrivate != 0 {
		attr.Propagation = 0
	}
	if m.off&protocol.CtlNoSuid != 0 {
		attr.Attr_set &^= unix.MOUNT_ATTR_NOSUID
	}
	if m.off&protocol.CtlNoDev != 0 {
		attr.Attr_set &^= unix.MOUNT_ATTR_NODEV
	}
	if !m.Writable && m.off&protocol.CtlGrants == 0 {
		attr.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	if err := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &attr); err != nil {
		return -1, false, fmt.Errorf("restrict the mount of grant %s: %w", m.Source, err)
	}
	onHost := m.HostUser
	if actsAs.UID != 0 && actsAs.GID != 0 && m.HostUser == (User{}) {
		err := mapOwner(tree, actsAs, owner)
		if err == nil {
			onHost = actsAs
		}
		if err != nil && !errors.Is(err, linux.ErrCannotMap) {
			return -1, false, fmt.Errorf("map the owner of grant %s: %w", m.Source, err)
		}
		if err != nil && m.Writable {
			return -1, false, invalid(field, "%s: %v: grant it read-only, or %s", m.Source, err, adviseHostUser(m))
		}
	}
	if permitted != nil {
		if err := permitted.checkWay(m, st, onHost, field); err != nil {
			return -1, false, err
		}
	}
	return tree, st.Mode&unix.S_IFMT == unix.S_IFDIR, nil
}

// openSource opens the path of a grant. If that is an idle automount, it gets mounted.
func openSource(m Mount) (int, error) {
	// Without O_DIRECTORY, O_PATH would open the automount's trigger itself.
	how := &unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_MAGICLINKS}
	if m.off&protocol.CtlLinks != 0 {
		how.Resolve = 0
	}
	fd, err := unix.Openat2(unix.AT_FDCWD, m.Source, how)
	if errors.Is(err, unix.ENOTDIR) {
		how.Flags &^= unix.O_DIRECTORY
		return unix.Openat2(unix.AT_FDCWD, m.Source, how)
	}
	return fd, err
}

// blamesPath tells what is wrong with a path, which fails its task, from what is
// wrong with the host, such as too many open files: another may do better.
func blamesPath(err error) bool {
	for _, e := range []error{unix.ENOENT, unix.ENOTDIR, unix.EACCES, unix.EPERM, unix.ENAMETOOLONG, unix.EINVAL} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// grantSelf is openGrant for this program.
func grantSelf() (int, error) {
	f, err := openSelf(true)
	if err != nil {
		return -1, err
	}
	defer f.Close()
	return unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
}

// mapOwner makes an owner of files the task's user, on this mount alone.
// linux.ErrCannotMap is what the file system has to say; all else is the host's fault.
func mapOwner(tree int, of User, owner func(uid, gid uint32) (int, error)) error {
	ns, err := owner(of.UID, of.GID)
	if err != nil {
		return err
	}
	defer unix.Close(ns)
	err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(ns)})
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EPERM) {
		return fmt.Errorf("%w (%w)", linux.ErrCannotMap, err)
	}
	return err
}

// kernelFS are file systems that are windows into the kernel. The task would
// see the host's processes, devices or settings through them.
var kernelFS = map[int64]string{
	unix.PROC_SUPER_MAGIC: "proc", unix.SYSFS_MAGIC: "sysfs", unix.CGROUP_SUPER_MAGIC: "cgroup",
	unix.CGROUP2_SUPER_MAGIC: "cgroup2", unix.DEBUGFS_MAGIC: "debugfs", unix.TRACEFS_MAGIC: "tracefs",
	unix.BPF_FS_MAGIC: "bpf", unix.SECURITYFS_MAGIC: "securityfs", unix.DEVPTS_SUPER_MAGIC: "devpts",
	unix.EFIVARFS_MAGIC: "efivarfs", unix.BINFMTFS_MAGIC: "binfmt_misc", unix.NSFS_MAGIC: "nsfs", unix.SELINUX_MAGIC: "selinuxfs",
}

func grantable(src int, st unix.Stat_t, m Mount, field string) error {
	if t := st.Mode & unix.S_IFMT; t != unix.S_IFDIR && t != unix.S_IFREG {
		return invalid(field, "%s is neither a file nor a directory", m.Source)
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(src, &fs); err != nil {
		return fmt.Errorf("inspect the file system of grant %s: %w", m.Source, err)
	}
	if name, ok := kernelFS[int64(fs.Type)]; ok {
		return invalid(field, "%s is on %s, a window into the kernel", m.Source, name)
	}
	if fs.Type == unix.AUTOFS_SUPER_MAGIC {
		return invalid(field, "%s holds automounts, which a sandbox cannot trigger: mount a directory inside it instead", m.Source)
	}
	// devtmpfs says that it is a tmpfs.
	if linux.Within(m.Source, "/dev") {
		return invalid(field, "%s: devices cannot be granted as paths", m.Source)
	}
	if m.Writable && (st.Uid == 0 || st.Gid == 0) && m.HostUser == (User{}) {
		return invalid(field, "%s belongs to user %d and group %d: a writable grant must belong to neither user 0 nor group 0 (chown it to an ordinary user and group, or %s)",
			m.Source, st.Uid, st.Gid, adviseHostUser(m))
	}
	return nil
}

func adviseHostUser(m Mount) string {
	return fmt.Sprintf("name the account that writes there in the node's sandbox.paths, as in %s:rw:user=NAME:group=NAME", m.Source)
}
