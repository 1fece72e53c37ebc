package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/netns"
)

// The node reaches a running sandbox's files and ports from a throwaway thread. No
// process enters the sandbox, so this works at its memory and process limits, and
// in an image without any tools.

// maxLinks is the kernel's own limit on the links in one path.
const maxLinks = 40

var errProc = errors.New("files in /proc are available only to commands")

// openOfInit opens a file in the init's directory in /proc.
func (s *Sandbox) openOfInit(name string, flags int) (f *os.File, err error) {
	err = errEnded
	s.withGroup(func() {
		found, failed := os.OpenFile(fmt.Sprintf("/proc/%d/%s", linux.PIDOf(s.pidfd), name), flags, 0)
		if s.alive() { // otherwise the number may be another's
			f, err = found, failed
		} else {
			found.Close()
		}
	})
	return f, err
}

// Dial connects to a TCP port on the sandbox's loopback interface.
func (s *Sandbox) Dial(ctx context.Context, port uint16) (conn *net.TCPConn, err error) {
	ns, err := s.openOfInit("ns/net", os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	s.connected.Store(true)
	// A gateway would lend the caller the sandbox's access to the outside.
	var v4, v6 net.Dialer
	_, steered := s.steeredPorts.Load(port)
	if steered {
		v4.LocalAddr = &net.TCPAddr{IP: netns.UnsteeredSource[:]}
	}
	err = netns.Do(ns, func() error {
		// For one literal address, the dialer creates the socket on this thread.
		c, err := v4.DialContext(ctx, "tcp4", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			if c, _ = v6.DialContext(ctx, "tcp6", fmt.Sprintf("[::1]:%d", port)); c == nil {
				return err
			}
		}
		conn = c.(*net.TCPConn)
		return nil
	})
	if _, steeredNow := s.steeredPorts.Load(port); err == nil && steeredNow != steered {
		conn.Close()
		return s.Dial(ctx, port)
	}
	return conn, err
}

// Files resolves absolute paths as a command in the sandbox would. The task can
// change any of them at any time, so the kernel confines each lookup.
type Files struct {
	root    *os.File
	within  string // "" for the whole sandbox
	noLinks bool

	native mountNamespace // nil if this process is inside the sandbox
}

// mountNamespace is that of a native sandbox.
type mountNamespace interface {
	// enterMounts moves the calling thread into it.
	enterMounts() error
}

// WithoutLinks returns the same files, but a path that leads through a link fails with ELOOP.
func (f *Files) WithoutLinks() *Files {
	return &Files{root: f.root, within: f.within, noLinks: true, native: f.native}
}

// Files calls use on a thread that has the sandbox's user and no capability. Other
// goroutines must not touch the files. Unless within is empty, no path may lead out
// of that directory.
func (s *Sandbox) Files(within string, use func(*Files) error) error {
	root, err := s.openOfInit("root", unix.O_PATH)
	if err != nil {
		return err
	}
	defer root.Close()
	return s.awaitCall(func() error {
		if err := s.who.assume(); err != nil {
			return fmt.Errorf("take on the sandbox's user: %w", err)
		}
		f := &Files{root: root, native: s}
		if within != "" {
			dir, err := f.Open(within, unix.O_PATH|unix.O_DIRECTORY)
			if err != nil {
				return err
			}
			defer dir.Close()
			f = &Files{root: dir, within: within, native: s}
		}
		return use(f)
	})
}

// assume changes only this thread, unlike the wrappers in package unix. The
// effective ID matters too: root owns the launcher's user namespace, and so has
// every capability in it.
func (who identity) assume() error {
	if _, _, e := unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(who.groups)), uintptr(unsafe.Pointer(unsafe.SliceData(who.groups))), 0); e != 0 {
		return e
	}
	const keep = ^uintptr(0)
	for _, call := range [][4]uintptr{{unix.SYS_SETRESGID, keep, uintptr(who.host.GID), keep}, {unix.SYS_SETRESUID, keep, uintptr(who.host.UID), keep}} {
		if _, _, e := unix.RawSyscall(call[0], call[1], call[2], call[3]); e != 0 {
			return e
		}
	}
	var none [2]unix.CapUserData
	return unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0])
}

// Open opens an existing path. It does not wait for the other end of a FIFO.
func (f *Files) Open(name string, flags int) (*os.File, error) {
	how, relative := unix.OpenHow{Flags: uint64(flags | unix.O_CLOEXEC), Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS}, name
	if flags&unix.O_PATH == 0 {
		how.Flags |= unix.O_NONBLOCK | unix.O_NOCTTY
	}
	if f.within != "" {
		how.Resolve = unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS
		if rest, ok := strings.CutPrefix(name, f.within); ok && (rest == "" || rest[0] == '/') {
			relative = "." + rest
		}
	}
	if f.noLinks {
		how.Resolve |= unix.RESOLVE_NO_SYMLINKS
	}
	fd, err := unix.Openat2(int(f.root.Fd()), relative, &how)
	for tries := 0; tries < 100 && (err == unix.EAGAIN || err == unix.EINTR); tries++ { // a rename anywhere disturbs ".."
		fd, err = unix.Openat2(int(f.root.Fd()), relative, &how)
	}
	if err == unix.EXDEV && f.within != "" {
		err = fmt.Errorf("the path leads out of %s: %w", f.within, fs.ErrPermission)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	// Landlock, which guards /proc against the task, does not bind this thread.
	var st unix.Statfs_t
	if unix.Fstatfs(fd, &st) == nil && st.Type == unix.PROC_SUPER_MAGIC {
		unix.Close(fd)
		return nil, &fs.PathError{Op: "open", Path: name, Err: errProc}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// Dir opens a directory. Links below it cannot lead out of it.
func (f *Files) Dir(name string) (*os.Root, error) {
	dir, err := f.Open(name, os.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return os.OpenRoot("/proc/self/fd/" + strconv.Itoa(int(dir.Fd())))
}

// Follow resolves the last element of a path while it is a link. The result need
// not exist, and must not be cleaned: a ".." in it may follow another link.
func (f *Files) Follow(name string) (string, error) {
	if f.noLinks {
		return name, nil
	}
	buf, next := make([]byte, unix.PathMax), name
	for range maxLinks {
		link, err := f.Open(next, unix.O_PATH|unix.O_NOFOLLOW)
		if errors.Is(err, fs.ErrNotExist) {
			return next, nil
		} else if err != nil {
			return "", err
		}
		n, err := unix.Readlinkat(int(link.Fd()), "", buf)
		if link.Close(); err != nil {
			return next, nil // not a link
		}
		dir, _ := path.Split(next)
		if next = string(buf[:n]); !path.IsAbs(next) {
			next = dir + next
		}
	}
	return "", &fs.PathError{Op: "open", Path: name, Err: unix.ELOOP}
}

// MkdirAll creates a directory and its parents, and reports whether it was missing.
func (f *Files) MkdirAll(name string) (created bool, err error) {
	dir, err := f.Open(name, unix.O_PATH|unix.O_DIRECTORY)
	dir.Close()
	parent, base := path.Split(strings.TrimRight(name, "/"))
	if !errors.Is(err, fs.ErrNotExist) || parent == "" {
		return false, err
	}
	if _, err := f.MkdirAll(parent); err != nil {
		return false, err
	}
	if dir, err = f.Open(parent, unix.O_PATH|unix.O_DIRECTORY); err != nil {
		return false, err
	}
	defer dir.Close()
	if err = unix.Mkdirat(int(dir.Fd()), base, 0o755); err == nil {
		return true, nil
	} else if err != unix.EEXIST {
		return false, &fs.PathError{Op: "mkdir", Path: name, Err: err}
	}
	made, err := f.Open(name, unix.O_PATH|unix.O_DIRECTORY) // meanwhile, or it is a broken link
	made.Close()
	return false, err
}

// Rename is rename(2): it follows no link in the last elements, and fails with EXDEV
// between file systems.
func (f *Files) Rename(from, to string) error {
	source, err := f.Open(path.Dir(from), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := f.Open(path.Dir(to), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer target.Close()
	// The prefix keeps the base of "/" from naming the host's root.
	if err := unix.Renameat(int(source.Fd()), "./"+path.Base(from), int(target.Fd()), "./"+path.Base(to)); err != nil {
		return &os.LinkError{Op: "move", Old: from, New: to, Err: err}
	}
	return nil
}
