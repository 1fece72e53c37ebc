package sandbox

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// ClientProgram is a smaller build of this program, which starts sooner. Spec.Program gets it while
// the file has the digest, and only root or this process's user can write to it. Otherwise that is this program.
type ClientProgram struct {
	Path   string
	SHA256 string // in hexadecimal
}

// clientProgram judges the file at each use, since an upgrade may replace it under a running node.
type clientProgram struct {
	ClientProgram
	log hclog.Logger

	mu      sync.Mutex
	judged  fileVersion
	verdict error
}

// fileVersion changes with a file's content, owner and mode.
type fileVersion struct {
	device, inode uint64
	size          int64
	changed       unix.Timespec
}

// openOrSelf returns a read-only detached mount of the client, or else of this program.
func (c *clientProgram) openOrSelf() (*os.File, error) {
	mount, err := c.open()
	if err != nil {
		return openSelf(true)
	}
	return mount, nil
}

// open mounts the very file that it has judged, so it does not matter who can write to its directory.
func (c *clientProgram) open() (*os.File, error) {
	if c.Path == "" {
		return nil, fs.ErrNotExist
	}
	file, err := os.OpenFile(c.Path, unix.O_PATH, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if err := c.judge(file); err != nil {
		return nil, err
	}
	fd, err := unix.OpenTree(int(file.Fd()), "", unix.AT_EMPTY_PATH|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return nil, err
	}
	mount := os.NewFile(uintptr(fd), c.Path)
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: linux.ReadOnlyAttrs}); err != nil {
		mount.Close()
		return nil, err
	}
	return mount, nil
}

// judge reads each version of the file once, and logs why it refuses one.
func (c *clientProgram) judge(file *os.File) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		return err
	}
	version := fileVersion{st.Dev, st.Ino, st.Size, st.Ctim}
	c.mu.Lock()
	defer c.mu.Unlock()
	if version == c.judged {
		return c.verdict
	}
	c.judged, c.verdict = version, c.check(file, &st)
	if c.verdict != nil {
		c.log.Warn("Slurm jobs use this binary as their supervisor, which starts more slowly than the small client", "client", c.Path, "reason", c.verdict)
	}
	return c.verdict
}

func (c *clientProgram) check(file *os.File, st *unix.Stat_t) error {
	var mount unix.Statfs_t
	if err := unix.Fstatfs(int(file.Fd()), &mount); err != nil {
		return err
	}
	ownedByOthers := st.Uid != 0 && int(st.Uid) != os.Geteuid()
	switch {
	case st.Mode&unix.S_IFMT != unix.S_IFREG:
		return errors.New("it is not a regular file")
	case ownedByOthers || st.Mode&0o022 != 0: // the group's bits also bound those of an ACL
		return errors.New("others can write to it: give it to root, with mode 755")
	case st.Mode&0o555 != 0o555 || mount.Flags&unix.ST_NOEXEC != 0:
		return errors.New("not every user can run it: give it mode 755, on a file system without noexec")
	}
	content, err := os.Open(linux.ProcPath(file))
	if err != nil {
		return err
	}
	defer content.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, content); err != nil {
		return err
	}
	if fmt.Sprintf("%x", sum.Sum(nil)) != c.SHA256 {
		return errors.New("it is of another build: install both programs from one archive or package, and restart the node")
	}
	return nil
}
