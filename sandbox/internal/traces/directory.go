package traces

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/space"
)

// maxRemovedFiles bounds the work of emptying a directory. With more, a new sandbox is cheaper.
const maxRemovedFiles = 1000

// Directory is one in memory that belongs to the task's user: the top of its volume.
type Directory struct {
	root  *os.Root
	file  *os.File
	fd    int
	mode  fs.FileMode
	empty space.Space
	first attributes
}

// attributes are those that Clean does not reset.
type attributes struct {
	uid, gid uint32
	flags    uint32 // of chattr(1)
	extended string // names and values, which include ACLs
}

// OpenDirectory prepares for a directory in which no task has run. mode and empty are its mode
// and the space of its file system before it got any inputs.
func OpenDirectory(root *os.Root, mode fs.FileMode, empty space.Space) (*Directory, error) {
	file, err := root.Open(".")
	if err != nil {
		return nil, err
	}
	d := &Directory{root: root, file: file, fd: int(file.Fd()), mode: mode, empty: empty}
	if d.first, err = d.attributes(); err != nil {
		file.Close()
		return nil, err
	}
	return d, nil
}

func (d *Directory) attributes() (attributes, error) {
	var st unix.Stat_t
	if err := unix.Fstat(d.fd, &st); err != nil {
		return attributes{}, err
	}
	flags, err := unix.IoctlGetUint32(d.fd, unix.FS_IOC_GETFLAGS)
	if err != nil && !errors.Is(err, unix.ENOTTY) { // tmpfs has no flags before Linux 6.0
		return attributes{}, err
	}
	a := attributes{uid: st.Uid, gid: st.Gid, flags: flags}
	var buf [512]byte // a security module's label fits, and more is an error
	n, err := unix.Flistxattr(d.fd, buf[:])
	if errors.Is(err, unix.EOPNOTSUPP) {
		return a, nil
	}
	if err != nil {
		return a, err
	}
	for name := range strings.FieldsFuncSeq(string(buf[:n]), func(r rune) bool { return r == 0 }) {
		if n, err = unix.Fgetxattr(d.fd, name, buf[:]); err != nil {
			return a, err
		}
		a.extended += name + "\x00" + string(buf[:n]) + "\x00"
	}
	return a, nil
}

// Clean empties the directory, resets its mode and times, and notes what is left.
func (d *Directory) Clean(f *Findings) {
	f.Reset(protocol.CtlResetFiles, d.removeAll)
	now, err := d.attributes()
	f.Note(Attribute, err != nil || now != d.first)
	f.Reset(protocol.CtlResetMode, func() error { return d.file.Chmod(d.mode) })
	f.Reset(protocol.CtlResetTimes, func() error { return touch(d.fd) })
	left := space.OfFile(d.file)
	f.Note(File, left.UsedBytes != d.empty.UsedBytes || left.Files != d.empty.Files)
}

func (d *Directory) removeAll() error {
	if space.OfFile(d.file).Files > maxRemovedFiles {
		return errors.New("too many files")
	}
	names, err := d.names()
	if err != nil {
		return err
	}
	for _, name := range names {
		err := unix.Unlinkat(d.fd, name, 0)
		if errors.Is(err, unix.EISDIR) {
			err = linux.RemoveTree(d.root, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *Directory) names() ([]string, error) {
	if _, err := d.file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	return d.file.Readdirnames(-1)
}

// ChownFiles is a shortcut for giving the next task its inputs. It reports false if there
// is a directory among them, or after an error.
func (d *Directory) ChownFiles(uid, gid int) bool {
	const linksWithoutChildren = 2
	var st unix.Stat_t
	if unix.Fstat(d.fd, &st) != nil || st.Nlink != linksWithoutChildren {
		return false
	}
	names, err := d.names()
	for _, name := range names {
		err = errors.Join(err, unix.Fchownat(d.fd, name, uid, gid, unix.AT_SYMLINK_NOFOLLOW))
	}
	return err == nil
}

// Close does not close the root that OpenDirectory was given.
func (d *Directory) Close() { d.file.Close() }
