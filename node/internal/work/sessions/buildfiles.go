package sessions

import (
	"archive/tar"
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/imagebuild/tree"
	"holdfast/sandbox"
)

// This file has the two ends of a Dockerfile's COPY. Unlike other archives, theirs keep
// owners, setuid bits and links that lead anywhere.

// runtimePaths belong to a sandbox, and to no image.
type runtimePaths []string

// runtimePaths returns what a copy from or to a path leaves out.
func (in *target) runtimePaths(name string) runtimePaths {
	switch {
	case !in.Sandbox.Build:
		return runtimePaths{"/dev", "/proc", "/sys", sandbox.SecretsFolder, "/run/holdfast-agent"}
	case blob.Within(path.Clean(name), sandbox.BuildMountsDir):
		return runtimePaths{"/proc", "/sys", in.Sandbox.SecretsDir()}
	}
	return runtimePaths{"/dev", "/proc", "/sys"}
}

func (p runtimePaths) has(name string) bool {
	return slices.ContainsFunc(p, func(dir string) bool { return blob.Within(name, dir) })
}

var errNotForBuilds = errors.New("this needs a writable workspace, and the right to run commands in it")

// hasUsers reports whether this process is the agent of a sandbox with real users.
func (in *target) hasUsers() bool {
	_, isGuest := in.machine.(guestMachine)
	return isGuest
}

func (in *target) packForBuild(req Request, w io.Writer) error {
	if !req.Anywhere || !in.Spec.Writable {
		return errNotForBuilds
	}
	return in.files(req, func(files *sandbox.Files) error {
		root, err := files.Dir("/")
		if err != nil {
			return err
		}
		defer root.Close()
		hidden := in.runtimePaths(req.Path)
		source := tree.Tree{Root: root, Owners: in.hasUsers(), Hidden: func(name string, info fs.FileInfo) bool {
			return hidden.has("/"+name) || sandbox.IsProgram(info)
		}}
		buffered := bufio.NewWriterSize(w, largeChunkBytes)
		if err := source.Pack(buffered, client.FileSelection{Path: req.Path, Parents: req.Parents, Exclude: req.Exclude}); err != nil {
			return err
		}
		return buffered.Flush()
	})
}

func (in *target) unpackForBuild(req Request, input io.Reader) error {
	if !req.Anywhere || !in.Spec.Writable {
		return errNotForBuilds
	}
	r := &upload{input: input, machine: in.machine, endChange: in.machine.beginChange()}
	defer func() { r.endChange() }()
	return in.files(req, func(files *sandbox.Files) error {
		u := &buildUnpacker{files: files, dest: absolute(req.Path), owners: in.hasUsers(), modeMask: 0o7777, buf: make([]byte, 2*ChunkBytes)}
		u.skipped = in.runtimePaths(u.dest)
		// The sandbox's own commands cannot leave a setuid program on the host either.
		if slices.ContainsFunc(in.Sandbox.Mounts, func(m sandbox.Mount) bool { return m.Writable }) {
			u.modeMask &^= unix.S_ISUID | unix.S_ISGID
		}
		if err := u.unpack(tar.NewReader(r)); err != nil {
			return err
		}
		_, err := io.Copy(io.Discard, r)
		return err
	})
}

// buildUnpacker resolves each entry's parents as a command in the sandbox would.
type buildUnpacker struct {
	files    *sandbox.Files
	dest     string
	skipped  runtimePaths
	owners   bool
	modeMask uint32
	buf      []byte

	parent *os.File  // of the last entry, or nil
	dirs   []dirTime // that the last entry is in
}

type dirTime struct {
	name string
	at   time.Time
}

func (u *buildUnpacker) unpack(archive *tar.Reader) error {
	defer u.closeParent()
	for {
		h, err := archive.Next()
		if err == io.EOF {
			u.leaveDirs("")
			return nil
		} else if err != nil {
			return fmt.Errorf("read the tar archive: %w", err)
		}
		name := u.place(h.Name)
		if len(name) >= unix.PathMax {
			return fmt.Errorf("the path %.200q is too long", name)
		}
		u.leaveDirs(name)
		if err := u.add(name, h, archive); err != nil {
			return fmt.Errorf("create %.200q: %w", name, cmp.Or(errors.Unwrap(err), err))
		}
	}
}

func (u *buildUnpacker) place(name string) string { return path.Join(u.dest, path.Join("/", name)) }

func (u *buildUnpacker) add(name string, h *tar.Header, content io.Reader) error {
	if u.skipped.has(name) || h.Typeflag == tar.TypeFifo || h.Typeflag == tar.TypeXGlobalHeader {
		return nil // no image holds them
	}
	if h.PAXRecords[tree.ReplaceRecord] != "" && name != u.dest {
		if err := u.removeOtherKind(name, h.Typeflag == tar.TypeDir); err != nil {
			return err
		}
	}
	if h.Typeflag == tar.TypeDir {
		return u.addDir(name, h)
	}
	if err := u.enterParent(path.Dir(name)); err != nil {
		return err
	}
	dir, base := int(u.parent.Fd()), "./"+path.Base(name)
	if h.Typeflag == tar.TypeLink && u.place(h.Linkname) == name {
		return nil
	}
	if err := unix.Unlinkat(dir, base, 0); err != nil && err != unix.ENOENT {
		return err
	}
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeGNUSparse:
		return cmp.Or(u.addFile(dir, base, h, content), setTime(dir, base, h.ModTime))
	case tar.TypeSymlink:
		u.closeParent() // its path may have led through what the link replaces
		return u.addSymlink(name, h)
	case tar.TypeLink:
		return u.addHardLink(dir, base, u.place(h.Linkname))
	}
	return errors.New("an image cannot hold a device")
}

// removeOtherKind makes way for a directory or a file. A link to a directory counts as one.
func (u *buildUnpacker) removeOtherKind(name string, wantDir bool) error {
	existing, err := u.files.Open(name, unix.O_PATH|unix.O_DIRECTORY)
	existing.Close()
	inTheWay := wantDir && errors.Is(err, unix.ENOTDIR) || !wantDir && err == nil
	if !inTheWay {
		return nil
	}
	u.closeParent()
	parent, err := u.files.Dir(path.Dir(name))
	if err != nil {
		return err
	}
	defer parent.Close()
	return sandbox.RemoveTree(parent, path.Base(name))
}

func (u *buildUnpacker) enterParent(name string) (err error) {
	if u.parent != nil && u.parent.Name() == name {
		return nil
	}
	u.closeParent()
	if _, err := u.files.MkdirAll(name); err != nil {
		return err
	}
	u.parent, err = u.files.Open(name, unix.O_PATH|unix.O_DIRECTORY)
	return err
}

func (u *buildUnpacker) closeParent() {
	u.parent.Close()
	u.parent = nil
}

func (u *buildUnpacker) addFile(dir int, base string, h *tar.Header, content io.Reader) error {
	fd, err := unix.Openat(dir, base, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), base)
	defer f.Close()
	if _, err := io.CopyBuffer(struct{ io.Writer }{f}, content, u.buf); err != nil { // File.ReadFrom would ignore buf
		return err
	}
	return cmp.Or(u.setOwnerAndMode(fd, h), f.Close())
}

func (u *buildUnpacker) addSymlink(name string, h *tar.Header) error {
	parent, err := u.files.Open(path.Dir(name), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer parent.Close()
	dir, base := int(parent.Fd()), "./"+path.Base(name)
	if err := unix.Symlinkat(h.Linkname, dir, base); err != nil {
		return err
	}
	if u.owners {
		if err := unix.Fchownat(dir, base, guestID(h.Uid), guestID(h.Gid), unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return err
		}
	}
	return setTime(dir, base, h.ModTime)
}

func (u *buildUnpacker) addHardLink(dir int, base, target string) error {
	from, err := u.files.Open(path.Dir(target), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer from.Close()
	return unix.Linkat(int(from.Fd()), "./"+path.Base(target), dir, base, 0)
}

// addDir takes a link to a directory for that directory.
func (u *buildUnpacker) addDir(name string, h *tar.Header) error {
	ifMissing := h.PAXRecords[tree.IfMissingRecord] != ""
	existing, err := u.files.Open(name, unix.O_PATH|unix.O_DIRECTORY)
	existing.Close()
	if ifMissing && err == nil || name == "/" {
		return nil
	}
	if ifMissing && errors.Is(err, fs.ErrNotExist) {
		if name, err = u.files.Follow(name); err != nil { // a dangling link gets its target
			return err
		}
		parent, _ := path.Split(strings.TrimRight(name, "/"))
		if err := u.addDir(cmp.Or(strings.TrimRight(parent, "/"), "/"), h); err != nil {
			return err
		}
	}
	if _, err := u.files.MkdirAll(name); err != nil {
		return err
	}
	dir, err := u.files.Open(name, os.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer dir.Close()
	u.dirs = slices.DeleteFunc(u.dirs, func(d dirTime) bool { return d.name == name })
	u.dirs = append(u.dirs, dirTime{name, h.ModTime})
	return u.setOwnerAndMode(int(dir.Fd()), h)
}

// leaveDirs sets the times of the directories that next is not in. Each new entry changes them.
func (u *buildUnpacker) leaveDirs(next string) {
	for len(u.dirs) > 0 && !blob.Within(next, u.dirs[len(u.dirs)-1].name) {
		last := u.dirs[len(u.dirs)-1]
		u.dirs = u.dirs[:len(u.dirs)-1]
		if dir, err := u.files.Open(last.name, unix.O_PATH|unix.O_DIRECTORY); err == nil {
			_ = setTime(int(dir.Fd()), ".", last.at) // not worth the build
			dir.Close()
		}
	}
}

func (u *buildUnpacker) setOwnerAndMode(fd int, h *tar.Header) error {
	mode := uint32(h.Mode) & u.modeMask
	if u.owners {
		// First, because it clears the setuid bit.
		if err := unix.Fchown(fd, guestID(h.Uid), guestID(h.Gid)); err != nil {
			return err
		}
	} else if h.Typeflag == tar.TypeDir {
		mode |= 0o700 // a native sandbox's root cannot override permissions
	}
	return unix.Fchmod(fd, mode)
}

// guestID turns an ID that a sandbox does not have into nobody, as unpacking an image does.
func guestID(id int) int {
	const nobody = 65534
	if uint(id) > tree.MaxID {
		return nobody
	}
	return id
}

func setTime(dir int, name string, at time.Time) error {
	t := unix.Timespec{Sec: at.Unix(), Nsec: int64(at.Nanosecond())}
	return unix.UtimesNanoAt(dir, name, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW)
}
