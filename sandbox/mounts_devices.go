package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/sysfiles"
)

// The node builds the layout.DeviceTrees of a sandbox, because only a file system that the host's root has
// mounted can hold devices. Nothing in them comes from the task or its image.

// writeUsualDev writes what the /dev of every sandbox has.
func writeUsualDev(root *os.Root) error {
	if err := root.Mkdir("dev", 0o755); err != nil {
		return err
	}
	for _, n := range usualNodes() {
		if err := makeNode(root, n, 0o666); err != nil {
			return err
		}
	}
	return layout.FurnishDev(root.Name())
}

func makeNode(root *os.Root, n DeviceNode, mode uint32) error {
	if err := root.MkdirAll(path.Dir(n.Path[1:]), 0o755); err != nil {
		return err
	}
	dir, err := root.Open(path.Dir(n.Path[1:]))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Mknodat(int(dir.Fd()), path.Base(n.Path), unix.S_IFCHR|mode, int(unix.Mkdev(n.Major, n.Minor))); err != nil {
		return fmt.Errorf("make %s, which takes the machine's own root with CAP_MKNOD: %w", n.Path, err)
	}
	return nil
}

func addDeviceNodes(root *os.Root, nodes []DeviceNode, owner User) error {
	for _, n := range nodes {
		mode := uint32(0o600)
		if n.ReadOnly {
			mode = 0o400
		}
		err := makeNode(root, n, mode)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err = cmp.Or(err, root.Lchown(n.Path[1:], int(owner.UID), int(owner.GID))); err != nil {
			return err
		}
	}
	return nil
}

// addDeviceFiles goes in the order of the paths, so that none is made through a link or in a mount.
func addDeviceFiles(root *os.Root, files []DeviceFile) error {
	added := map[string]bool{}
	hidden := func(name string) bool {
		for name != "/" && !added[name] {
			name = path.Dir(name)
		}
		return name != "/"
	}
	for _, f := range slices.SortedStableFunc(slices.Values(files), func(a, b DeviceFile) int { return strings.Compare(a.Path, b.Path) }) {
		if hidden(f.Path) {
			continue
		}
		if _, err := root.Lstat(f.Path[1:]); err == nil {
			continue
		}
		if err := addDeviceFile(root, f); err != nil {
			return fmt.Errorf("add %s: %w", f.Path, err)
		}
		added[f.Path] = true
	}
	return nil
}

func addDeviceFile(root *os.Root, f DeviceFile) error {
	name := f.Path[1:]
	if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	switch {
	case f.Source != "":
		return bindDeviceFile(root, name, f.Source)
	case f.Link != "":
		return root.Symlink(f.Link, name)
	case f.Executable:
		return root.WriteFile(name, []byte(f.Text), 0o555)
	}
	return root.WriteFile(name, []byte(f.Text), 0o444)
}

func bindDeviceFile(root *os.Root, name, source string) error {
	fd, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return fmt.Errorf("open %s: %w", source, err)
	}
	mount := os.NewFile(uintptr(fd), source)
	defer mount.Close()
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: linux.ReadOnlyAttrs, Propagation: unix.MS_PRIVATE}); err != nil {
		return fmt.Errorf("make %s read-only: %w", source, err)
	}
	info, err := mount.Stat()
	switch {
	case err != nil:
	case info.IsDir():
		err = root.Mkdir(name, 0o755)
	case info.Mode().IsRegular():
		err = root.WriteFile(name, nil, 0o444)
	default:
		err = fmt.Errorf("%s is neither a file nor a directory", source)
	}
	if err != nil {
		return err
	}
	return os.NewSyscallError("move_mount", unix.MoveMount(fd, "", unix.AT_FDCWD, name, unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// sealTree clones a directory with what is mounted below. Writing to a device does not write to its file system.
func sealTree(dir string) (*os.File, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return nil, os.NewSyscallError("open_tree", err)
	}
	attr := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID, Propagation: unix.MS_PRIVATE}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, attr); err != nil {
		unix.Close(fd)
		return nil, os.NewSyscallError("mount_setattr", err)
	}
	return os.NewFile(uintptr(fd), dir), nil
}

// writeUsualSys writes what the /sys of every sandbox has.
func writeUsualSys(root *os.Root, cpus sysfiles.CPUs) error {
	return cmp.Or(
		linux.WriteFiles(root, sysfiles.CPUDir[1:], cpus.Topology()),
		root.Mkdir(sysfiles.LimitsDir[1:], 0o755),
		root.Symlink(path.Join(sysfiles.LimitsDir, sysfiles.Online), sysfiles.CPUDir[1:]+"/online"),
		writeLoopback(root),
	)
}

func writeLoopback(root *os.Root) error {
	return linux.WriteFiles(root, sysfiles.LoopbackDir[1:], sysfiles.Loopback())
}

const numaDir = "/sys/devices/system/node"

// writeHostSys replaces writeUsualSys. ROCm sizes an array by the CPUs that are online, and
// indexes it by those of the NUMA nodes, so all must be the host's.
func writeHostSys(root *os.Root) error {
	files := []DeviceFile{{Path: sysfiles.CPUDir, Source: sysfiles.CPUDir}}
	if _, err := os.Stat(numaDir); err == nil { // a kernel may lack NUMA
		files = append(files, DeviceFile{Path: numaDir, Source: numaDir})
	}
	if err := addDeviceFiles(root, files); err != nil {
		return err
	}
	return cmp.Or(root.Mkdir(sysfiles.LimitsDir[1:], 0o755), writeLoopback(root))
}
