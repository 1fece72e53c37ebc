package sandbox

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// The node reaches a running sandbox's files and ports from a throwaway thread. No
// process enters the sandbox, so this works at its memory and process limits, and
// in an image without any tools.

// maxLinks is the kernel's own limit on the links in one path.
const maxLinks = 40

var errProc = errors.New("files in /proc are available only to commands")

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

// ReadFile returns the start of a regular file.
func (f *Files) ReadFile(name string, maxBytes int64) ([]byte, error) {
	file, err := f.Open(name, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%q is not a regular file", name)
	}
	return io.ReadAll(io.LimitReader(file, maxBytes))
}

// Account is a user with its further groups.
type Account struct {
	User
	Groups []uint32
}

// OwnFiles is Sandbox.Files for a process that is root inside a sandbox.
func OwnFiles(account Account, within string, use func(*Files) error) error {
	root, err := os.OpenFile("/", unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer root.Close()
	return linux.AwaitThread(func() error {
		if err := account.assume(); err != nil {
			return fmt.Errorf("become user %d: %w", account.UID, err)
		}
		f := &Files{root: root}
		if within == "" {
			return use(f)
		}
		dir, err := f.Open(within, unix.O_PATH|unix.O_DIRECTORY)
		if err != nil {
			return err
		}
		defer dir.Close()
		return use(&Files{root: dir, within: within})
	})
}

// assume changes only this thread. Unless the account is root, that drops its capabilities.
func (a Account) assume() error {
	const keep = ^uintptr(0)
	groups := make([]int, len(a.Groups))
	for i, group := range a.Groups {
		groups[i] = int(group)
	}
	if err := unix.Setgroups(groups); err != nil {
		return err
	}
	for _, call := range [][2]uintptr{{unix.SYS_SETRESGID, uintptr(a.GID)}, {unix.SYS_SETRESUID, uintptr(a.UID)}} {
		if _, _, errno := unix.RawSyscall(call[0], keep, call[1], keep); errno != 0 {
			return errno
		}
	}
	return nil
}

// SharedMemoryIsEmpty reports whether /dev/shm is known to have nothing but holdfast's own markers.
// Its used blocks do not tell, because the files that cover others stay there without a name.
func (f *Files) SharedMemoryIsEmpty() bool {
	const mostMarkers = 8
	dir, err := f.WithoutLinks().Open(sharedMemoryDir, os.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return false
	}
	defer dir.Close()
	names, err := dir.Readdirnames(mostMarkers + 1)
	if err != nil {
		return err == io.EOF
	}
	return len(names) <= mostMarkers && !slices.ContainsFunc(names, func(name string) bool { return !strings.HasPrefix(name, ".holdfast-") })
}

// call runs f with the account's credentials, or with the node's if a is nil. An NFS
// server gives root no access to a home, and a local file system gives it too much.
func (a *HostAccount) call(f func() error) error {
	if a == nil {
		return f()
	}
	return linux.AwaitThread(func() error {
		if err := (identity{host: a.user(), groups: a.supplementary()}).assume(); err != nil {
			return fmt.Errorf("take on the account %s: %w", a.Name, err)
		}
		return f()
	})
}
