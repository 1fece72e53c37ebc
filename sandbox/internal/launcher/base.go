package launcher

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// base is what the launcher's root holds for every sandbox to bind or repeat.
type base struct {
	at    string            // while it is built: a folder of the host, in our own mount namespace
	root  string            // before the paths of what is shown of the host; see class
	dirs  []string          // bound read-only, with what is mounted below
	links map[string]string // repeated, for example /bin -> usr/bin
	masks []string          // files of /proc to cover with /dev/null
	voids []string          // folders of /proc to cover with an empty one

	writable int // a detached mount of it, which the launcher gives to the node's etcfiles.Mirror
}

// baseStage is a folder of the launcher's root that no sandbox sees: the template
// of their roots is built there.
const baseStage = "/stage"

// buildBase assembles the base on a private tmpfs, pivots into it and drops the
// host's tree.
func buildBase(c protocol.Class) (base, error) {
	var b base
	err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
	if err != nil {
		return b, fmt.Errorf("make mounts private: %w", err)
	}
	if b.root, b.at, err = c.Places(); err != nil {
		return b, err
	}
	if err := unix.Mount("tmpfs", b.at, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "size=1g,nr_inodes=1m,mode=755"); err != nil {
		return b, fmt.Errorf("mount the base: %w", err)
	}
	if b.writable, err = unix.OpenTree(unix.AT_FDCWD, b.at, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC); err != nil {
		return b, fmt.Errorf("clone the base: %w", err)
	}
	for _, build := range []func(*base) error{systemDirs, etc, devices, sysDir, emptyDirs, procfs} {
		if err := build(&b); err != nil {
			return b, err
		}
	}
	if err := unix.Chdir(b.at); err != nil {
		return b, fmt.Errorf("enter the base: %w", err)
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return b, fmt.Errorf("pivot into the base: %w", err)
	}
	if c.Off&protocol.CtlHost == 0 {
		if err := unix.Unmount(".", unix.MNT_DETACH); err != nil {
			return b, fmt.Errorf("drop the host's tree: %w", err)
		}
	}
	if err := unix.Chdir("/"); err != nil {
		return b, err
	}
	if err := unix.MountSetattr(unix.AT_FDCWD, "/", 0, &unix.MountAttr{Attr_set: linux.ReadOnlyAttrs}); err != nil {
		return b, fmt.Errorf("make the base read-only: %w", err)
	}
	return b, nil
}

func systemDirs(b *base) error {
	b.links = map[string]string{}
	for _, dir := range layout.SystemDirs {
		st, err := os.Lstat(b.root + dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return fmt.Errorf("inspect system directory: %w", err)
		case st.Mode()&fs.ModeSymlink != 0:
			to, err := os.Readlink(b.root + dir)
			if err != nil {
				return fmt.Errorf("read system link: %w", err)
			}
			b.links[dir] = to
		case st.IsDir():
			if err := os.Mkdir(b.at+dir, 0o755); err != nil {
				return err
			}
			if err := bindReadOnly(b.root+dir, b.at+dir); err != nil {
				return err
			}
			b.dirs = append(b.dirs, dir)
		}
	}
	return nil
}

func bindReadOnly(from, to string) error {
	if err := unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("bind %s: %w", from, err)
	}
	if err := unix.MountSetattr(unix.AT_FDCWD, to, unix.AT_RECURSIVE, &unix.MountAttr{Attr_set: linux.ReadOnlyAttrs}); err != nil {
		return fmt.Errorf("make %s read-only: %w", from, err)
	}
	return nil
}

// etc makes what is not copied from the host. The node adds the rest: see etcfiles.Mirror.
func etc(b *base) error {
	dir := b.at + "/etc"
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for name, text := range layout.EtcFiles {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o444); err != nil {
			return err
		}
	}
	if err := os.Symlink(layout.MountTable, dir+"/mtab"); err != nil {
		return err
	}
	for _, name := range layout.EtcShared {
		st, err := os.Stat(b.root + "/etc/" + name)
		if err != nil {
			continue // not every distribution has it
		}
		to := filepath.Join(dir, name)
		if st.IsDir() {
			err = os.Mkdir(to, 0o755)
		} else {
			err = os.WriteFile(to, nil, 0o444)
		}
		if err != nil {
			return err
		}
		if err := bindReadOnly(b.root+"/etc/"+name, to); err != nil {
			return err
		}
	}
	b.dirs = append(b.dirs, "/etc")
	return selfBind(dir)
}

// selfBind makes a folder of the base a read-only mount of its own, so that a
// sandbox can bind it as it is.
func selfBind(dir string) error {
	if err := unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("bind %s: %w", dir, err)
	}
	if err := unix.MountSetattr(unix.AT_FDCWD, dir, 0, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID}); err != nil {
		return fmt.Errorf("make %s read-only: %w", dir, err)
	}
	return nil
}

func devices(b *base) error {
	dir := b.at + "/dev"
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for _, node := range layout.BaseNodes {
		name := filepath.Base(node.Path)
		to := filepath.Join(dir, name)
		if err := os.WriteFile(to, nil, 0o666); err != nil {
			return err
		}
		if err := unix.Mount("/dev/"+name, to, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("bind device %s: %w", name, err)
		}
		// Writing to a device does not write to its file system.
		attr := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NOEXEC}
		if err := unix.MountSetattr(unix.AT_FDCWD, to, 0, attr); err != nil {
			return fmt.Errorf("make device %s read-only: %w", name, err)
		}
	}
	if err := layout.FurnishDev(b.at); err != nil {
		return err
	}
	b.dirs = append(b.dirs, "/dev")
	return selfBind(dir)
}

func emptyDirs(b *base) error {
	for _, dir := range []string{baseStage, "/proc"} {
		if err := os.Mkdir(b.at+dir, 0o555); err != nil {
			return err
		}
	}
	return nil
}

// procfs mounts a whole proc: the kernel lets a sandbox mount its own only
// while an unmasked one is in sight.
func procfs(b *base) error {
	if err := unix.Mount("proc", b.at+"/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount proc (a container with a masked /proc forbids it: run it with an unmasked one): %w", err)
	}
	for _, f := range []string{
		"kcore", "keys", "key-users", "kmsg", "latency_stats", "timer_list", "timer_stats", "sched_debug", "sysrq-trigger", "cmdline",
		"interrupts", // when somebody types, and what arrives; /proc/stat tells too, and programs need it
	} {
		if _, err := os.Lstat(b.at + "/proc/" + f); err == nil {
			b.masks = append(b.masks, "/proc/"+f)
		}
	}
	for _, d := range []string{"acpi", "asound", "bus", "driver", "firmware", "fs", "irq", "pressure", "scsi"} {
		if _, err := os.Lstat(b.at + "/proc/" + d); err == nil {
			b.voids = append(b.voids, "/proc/"+d)
		}
	}
	return nil
}

// sysDir makes the empty /sys, which openSysViews fills.
func sysDir(b *base) error {
	if err := os.Mkdir(b.at+"/sys", 0o755); err != nil {
		return err
	}
	b.dirs = append(b.dirs, "/sys")
	return selfBind(b.at + "/sys")
}
