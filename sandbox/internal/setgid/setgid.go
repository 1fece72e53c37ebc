// Package setgid sets the setgid bit of a directory for a task whose seccomp filter cannot
// tell directories from files. On a file, that bit would lend the task's group to whoever runs it.
//
// The path is read once and opened once. The type of that descriptor is then certain, and its
// mode is changed with the task's own rights. A long ACL is set in the same way.
package setgid

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Target is the file that a call names, in the terms of fchmodat2.
type Target struct {
	Dir   int // a descriptor of the caller, or AT_FDCWD
	Path  string
	Flags int
}

// Chmod is a call of the chmod family.
type Chmod struct {
	Target
	Mode uint32
}

// Caller is the thread that waits for the call.
type Caller struct {
	Thread int // in this process's pid namespace

	// StillWaits shows that Thread has not become another's ID.
	StillWaits func() error
	// Become gives the current thread the caller's user and groups, and no capability.
	Become func() error
}

// ownDescriptor matches the paths by which a process names its descriptors, as glibc's lchmod does.
// They would mean something else to this process.
var ownDescriptor = regexp.MustCompile(`(?s)^/(?:proc/self|proc/thread-self|dev)/fd/(\d{1,9})(/.*)?$`)

// Apply makes the call if its target is a directory, and otherwise returns EPERM. It changes
// the root and the user of the current thread, which must end afterwards.
func (c Chmod) Apply(caller Caller) error {
	if c.Mode&unix.S_ISUID != 0 {
		return unix.EPERM
	}
	return c.use(caller, func(own, target int) error {
		var st unix.Stat_t
		if err := unix.Fstat(target, &st); err != nil {
			return err
		}
		if st.Mode&unix.S_IFMT != unix.S_IFDIR {
			return unix.EPERM
		}
		// fchmod takes no O_PATH descriptor, and any other needs permission to read.
		return unix.Fchmodat(own, strconv.Itoa(target), c.Mode, 0)
	})
}

// SetAttribute is setxattr. As after Apply, the current thread must end.
func (c Target) SetAttribute(caller Caller, name string, value []byte, flags int) error {
	return c.use(caller, func(own, target int) error {
		if err := unix.Fchdir(own); err != nil {
			return err
		}
		return unix.Setxattr(strconv.Itoa(target), name, value, flags)
	})
}

// use opens the target and calls act, both with the caller's rights. own is this thread's directory of descriptors.
func (c Target) use(caller Caller, act func(own, target int) error) error {
	switch {
	case c.Flags&^(unix.AT_SYMLINK_NOFOLLOW|unix.AT_EMPTY_PATH) != 0:
		return unix.EINVAL
	case c.Path == "" && c.Flags&unix.AT_EMPTY_PATH == 0:
		return unix.ENOENT
	}
	c = c.withoutProc()
	own, err := openPath("/proc/thread-self/fd")
	if err != nil {
		return err
	}
	defer unix.Close(own)
	root, err := openPath(fmt.Sprintf("/proc/%d/root", caller.Thread))
	if err != nil {
		return err
	}
	defer unix.Close(root)
	target, err := c.openStart(caller.Thread)
	if err != nil {
		return err
	}
	defer unix.Close(target)
	if err := caller.StillWaits(); err != nil {
		return err
	}
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return err
	}
	if c.Path != "" { // a container's root may be its own FUSE mount, which is closed to this process
		if err := enter(root); err != nil {
			return err
		}
	}
	if err := caller.Become(); err != nil {
		return err
	}
	if c.Path != "" {
		target, err = c.lookUp(target)
		if err != nil {
			return err
		}
		defer unix.Close(target)
	}
	return act(own, target)
}

// withoutProc turns a path through one of the caller's descriptors into one relative to it.
func (c Target) withoutProc() Target {
	match := ownDescriptor.FindStringSubmatch(c.Path)
	if match == nil {
		return c
	}
	namesLink := match[2] == "" && c.Flags&unix.AT_SYMLINK_NOFOLLOW != 0
	if !namesLink {
		c.Dir, _ = strconv.Atoi(match[1]) // it has only digits
		c.Path = strings.TrimLeft(match[2], "/")
	}
	return c
}

// openStart opens what the path is relative to.
func (c Target) openStart(thread int) (int, error) {
	switch {
	case strings.HasPrefix(c.Path, "/"):
		return openPath(fmt.Sprintf("/proc/%d/root", thread))
	case c.Dir == unix.AT_FDCWD:
		return openPath(fmt.Sprintf("/proc/%d/cwd", thread))
	}
	fd, err := openPath(fmt.Sprintf("/proc/%d/fd/%d", thread, c.Dir))
	if err == unix.ENOENT {
		err = unix.EBADF
	}
	return fd, err
}

func (c Target) lookUp(start int) (int, error) {
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_MAGICLINKS}
	if c.Flags&unix.AT_SYMLINK_NOFOLLOW != 0 {
		how.Flags |= unix.O_NOFOLLOW
	}
	return unix.Openat2(start, c.Path, &how)
}

func openPath(name string) (int, error) { return unix.Open(name, unix.O_PATH|unix.O_CLOEXEC, 0) }

// enter makes a directory this thread's root, which confines ".." and absolute links.
func enter(root int) error {
	if err := unix.Fchdir(root); err != nil {
		return err
	}
	return unix.Chroot(".")
}
