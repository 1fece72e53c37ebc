package sandbox

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// The launcher, the self-test and a sandbox's sudo are all this program, mounted as a
// single file. The kernel cannot attach a mount of a file that has been deleted or
// replaced, as by a package upgrade. From then on they use a copy in memory.

const (
	programPath = "/proc/self/exe"
	// copyName is the only file in programCopy.tmpfs.
	copyName = "holdfast"
)

// programCopy is made when it is first needed, and lasts as long as the process.
var programCopy struct {
	sync.Mutex
	tmpfs *os.File // a detached mount
	info  fs.FileInfo
}

// IsProgram reports whether a file is this program, which a writable sandbox has as sudo.
func IsProgram(info fs.FileInfo) bool {
	original, _ := originalProgram()
	programCopy.Lock()
	defer programCopy.Unlock()
	return os.SameFile(info, original) || os.SameFile(info, programCopy.info)
}

var originalProgram = sync.OnceValues(func() (fs.FileInfo, error) { return os.Stat(programPath) })

// openSelf returns a detached mount of this program that every user may execute. It is
// read-only, so that nothing can write to it through /proc/<pid>/exe (CVE-2019-5736).
// Only a test wants it otherwise.
func openSelf(sealed bool) (*os.File, error) {
	mount, err := mountProgram()
	if err != nil {
		return nil, fmt.Errorf("mount this program: %w", err)
	}
	attr := &unix.MountAttr{Attr_set: linux.ReadOnlyAttrs}
	if !sealed {
		attr.Attr_set &^= unix.MOUNT_ATTR_RDONLY
	}
	if err := unix.MountSetattr(int(mount.Fd()), "", unix.AT_EMPTY_PATH, attr); err != nil {
		mount.Close()
		return nil, fmt.Errorf("make the mount of this program read-only: %w", err)
	}
	return mount, nil
}

func mountProgram() (*os.File, error) {
	info, err := os.Stat(programPath)
	if err != nil {
		return nil, err
	}
	name, err := os.Readlink(programPath)
	if err != nil {
		return nil, err
	}
	// The link count cannot tell, because an upgrade keeps the file as holdfast.previous.
	replaced := strings.HasSuffix(name, " (deleted)")
	private := info.Mode()&0o001 == 0
	if replaced || private {
		return mountProgramCopy()
	}
	fd, err := unix.OpenTree(unix.AT_FDCWD, programPath, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

func mountProgramCopy() (mount *os.File, err error) {
	programCopy.Lock()
	defer programCopy.Unlock()
	if programCopy.tmpfs == nil {
		if programCopy.tmpfs, programCopy.info, err = copyProgramToMemory(); err != nil {
			return nil, fmt.Errorf("copy it: %w", err)
		}
	}
	var file *os.File
	err = linux.AwaitThread(func() error {
		var s stage
		if err := s.enter(); err != nil {
			return err
		}
		// A mount can be attached only once, so the next caller gets a fresh clone.
		dir, err := s.attach(programCopy.tmpfs)
		programCopy.tmpfs = nil
		if err != nil {
			return err
		}
		if programCopy.tmpfs, err = linux.CloneMount(dir, 0, -1); err != nil {
			return err
		}
		file, err = linux.CloneMount(dir+"/"+copyName, 0, -1)
		return err
	})
	return file, err
}

func copyProgramToMemory() (*os.File, fs.FileInfo, error) {
	tmpfs, err := linux.NewMount("tmpfs", 0, nil)
	if err != nil {
		return nil, nil, err
	}
	info, err := writeProgram(linux.ProcPath(tmpfs) + "/" + copyName)
	if err != nil {
		tmpfs.Close()
		return nil, nil, err
	}
	return tmpfs, info, nil
}

func writeProgram(name string) (fs.FileInfo, error) {
	source, err := os.Open(programPath)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	file, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	_, err = io.Copy(file, source)
	if err := errors.Join(err, file.Chmod(0o555), file.Close()); err != nil {
		return nil, err
	}
	return os.Stat(name)
}
