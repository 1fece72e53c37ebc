// Package rootlayers stacks the directories of a root file system. It runs in the node.
//
// A Spec.RootFS may hold only what differs from another directory, in the format of
// overlayfs. A link beside it then leads to that directory, which may have such a link too.
// So images share their common layers, on disk and in the page cache.
package rootlayers

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

const (
	lowerSuffix = ".lower"
	// Max bounds such a stack. The numbers of its descriptors must fit into a
	// mount option of 256 bytes.
	Max = 34
)

// Lower returns the directory on which a root file system lies, or "".
func Lower(dir string) string {
	target, err := os.Readlink(dir + lowerSuffix)
	if err != nil {
		return ""
	}
	return filepath.Join(filepath.Dir(dir), target)
}

// List returns the directories of a root file system, the topmost first.
func List(dir string) (layers []string, err error) {
	for ; dir != ""; dir = Lower(dir) {
		if len(layers) == Max {
			return nil, fmt.Errorf("the root file system has more than %d layers", Max)
		}
		layers = append(layers, dir)
	}
	return layers, nil
}

// Open opens a Spec.RootFS for reading, with all its layers merged.
func Open(dir string) (*os.File, error) {
	layers, err := List(dir)
	if err != nil {
		return nil, err
	}
	if len(layers) == 1 {
		return os.Open(dir)
	}
	mount, err := Mount(layers, "", "")
	if err != nil {
		return nil, err
	}
	defer mount.Close()
	return os.Open(linux.ProcPath(mount))
}

// Read calls read with a Spec.RootFS whose layers are merged. The name of the root
// is a path that is valid during the call.
func Read(dir string, read func(*os.Root) error) error {
	merged, err := Open(dir)
	if err != nil {
		return err
	}
	defer merged.Close()
	return linux.WithRoot(linux.ProcPath(merged), read)
}

// Write makes the empty directory dir a root file system that starts with the files
// of another, or with none if lower is "". It stores only what write changes.
func Write(dir, lower string, write func(*os.Root) error) error {
	if lower == "" {
		return linux.WithRoot(dir, write)
	}
	target, err := filepath.Rel(filepath.Dir(dir), lower)
	if err != nil {
		return err
	}
	if err := os.Symlink(target, dir+lowerSuffix); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	layers, err := List(dir)
	if err != nil {
		return err
	}
	work := dir + ".work"
	if err := os.Mkdir(work, 0o700); err != nil {
		return err
	}
	defer os.RemoveAll(work)
	mount, err := Mount(layers[1:], dir, work)
	if err != nil {
		return err
	}
	defer mount.Close()
	return linux.WithRoot(linux.ProcPath(mount), write)
}

// Mount returns a detached mount of overlayfs, which is read-only if upper is "".
func Mount(lower []string, upper, work string) (mount *os.File, err error) {
	dirs := lower
	if upper != "" {
		dirs = append([]string{upper, work}, lower...)
	}
	var names []string
	for _, dir := range dirs {
		f, err := os.OpenFile(dir, unix.O_PATH|unix.O_DIRECTORY, 0)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		names = append(names, strconv.Itoa(int(f.Fd())))
	}
	flags := linux.ReadOnlyAttrs
	options := [][2]string{{"lowerdir", strings.Join(names[len(names)-len(lower):], ":")}}
	if upper != "" {
		flags = unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV
		// The upper layer gets whole files, and its writer decides when to sync them.
		options = append(options, [][2]string{
			{"upperdir", names[0]}, {"workdir", names[1]}, {"index", "off"}, {"metacopy", "off"}, {"volatile"},
		}...)
	}
	err = linux.AwaitThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		if err := unix.Chdir("/proc/self/fd"); err != nil {
			return os.NewSyscallError("chdir", err)
		}
		mount, err = linux.NewMount("overlay", flags, options)
		return err
	})
	return mount, err
}
