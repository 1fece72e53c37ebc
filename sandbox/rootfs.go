package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/etcfiles"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// A root file system (Spec.RootFS) is untrusted. It travels to the launcher as one
// more read-only mount, the last. Every mount point in it is first
// checked to be reachable without a symbolic link.

// PrepareRootFS adds to an unpacked image what programs expect from a container
// runtime: host names, an account for the task's user, and mount points, among
// them the given directories. A sandbox that needs others has to use overlayfs.
func PrepareRootFS(root *os.Root, dirs ...string) error {
	if err := makeDirs(root, dirs); err != nil {
		return err
	}
	_ = root.Remove("var/tmp") // one with content stays
	_ = root.Symlink("/tmp", "var/tmp")
	if info, err := root.Lstat("etc"); err != nil || !info.IsDir() {
		return err
	}
	_ = root.Symlink(layout.MountTable, "etc/mtab") // the image's own stays
	LinkTrustStores(root)
	for _, file := range []string{"hosts", "hostname", "resolv.conf", "passwd", "group"} {
		name, text := "etc/"+file, layout.EtcFiles[file]
		if info, err := root.Lstat(name); err == nil && (file == "passwd" || file == "group") {
			if !info.Mode().IsRegular() || info.Size() > etcfiles.MaxCopiedBytes {
				continue
			}
			own, err := root.ReadFile(name)
			if err != nil {
				return err
			}
			// The first match wins, so the image's own account with that ID stays in force.
			_, account, _ := strings.Cut(text, "\ntask:")
			account, _, _ = strings.Cut(account, "\n")
			text = strings.TrimSuffix(string(own), "\n") + "\ntask:" + account + "\n"
		}
		if err := replaceFile(root, name, text); err != nil {
			return err
		}
	}
	return TrustRepositories(root)
}

// oneUserFiles let package managers work with one user, who has no capability.
var oneUserFiles = map[string]string{
	// Apt verifies that it has become the user _apt.
	"etc/apt/apt.conf.d/00holdfast": "APT::Sandbox::User \"root\";\n",
	// To sync a file, dpkg opens it again for writing, which fails for a read-only one.
	"etc/dpkg/dpkg.cfg.d/holdfast": "force-unsafe-io\n",
}

// PrepareWritable is PrepareRootFS for an image that is used with Spec.Writable. Its
// files must belong to root, who must be able to write to every directory.
func PrepareWritable(root *os.Root, dirs ...string) error {
	if err := makeDirs(root, slices.Concat(dirs, []string{"/usr", "/usr/local", path.Dir(layout.SudoPath)})); err != nil {
		return err
	}
	if info, err := root.Lstat("etc"); err != nil || !info.IsDir() {
		return err
	}
	_ = root.Symlink(layout.MountTable, "etc/mtab") // the image's own stays
	LinkTrustStores(root)
	files := map[string]string{"etc/hosts": layout.EtcFiles["hosts"], "etc/hostname": layout.EtcFiles["hostname"], "etc/resolv.conf": layout.EtcFiles["resolv.conf"]}
	for name, text := range oneUserFiles {
		if info, err := root.Stat(path.Dir(name)); err == nil && info.IsDir() {
			files[name] = text
		}
	}
	if _, err := root.Lstat(layout.SudoPath[1:]); errors.Is(err, fs.ErrNotExist) {
		_ = replaceFile(root, layout.SudoPath[1:], "") // it may lie behind a broken link
	}
	for name, text := range files {
		if err := replaceFile(root, name, text); err != nil {
			return err
		}
	}
	return TrustRepositories(root)
}

// PrepareGuest is PrepareRootFS for an image that is used with GVisor, and keeps its owners.
func PrepareGuest(root *os.Root, dirs ...string) error {
	if err := makeDirs(root, dirs); err != nil {
		return err
	}
	_ = replaceFile(root, agent.Path[1:], "") // otherwise each sandbox makes its own
	if info, err := root.Lstat("etc"); err != nil || !info.IsDir() {
		return err
	}
	_ = root.Symlink(layout.MountTable, "etc/mtab") // the image's own stays
	LinkTrustStores(root)
	for _, name := range []string{"hosts", "hostname", "resolv.conf"} {
		if err := replaceFile(root, "etc/"+name, layout.EtcFiles[name]); err != nil {
			return err
		}
	}
	return nil
}

// TrustRepositories lets git use the repositories of an image, which seem to belong
// to another user. It is part of PrepareRootFS, and changes nothing the second time.
func TrustRepositories(root *os.Root) error {
	const name = "etc/gitconfig"
	var own []byte
	if info, err := root.Lstat(name); err == nil && info.Mode().IsRegular() && info.Size() <= etcfiles.MaxCopiedBytes {
		if own, err = root.ReadFile(name); err != nil || strings.Contains(string(own), layout.EtcFiles["gitconfig"]) {
			return err
		}
		own = append(own, '\n')
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil // nothing that can be extended
	}
	return replaceFile(root, name, string(own)+layout.EtcFiles["gitconfig"])
}

func makeDirs(root *os.Root, dirs []string) error {
	for _, dir := range slices.Concat(layout.CarriedDirs, []string{"/etc", "/var", "/run", SecretsFolder}, dirs) {
		if root.Mkdir(dir[1:], 0o755) == nil { // otherwise the image has something there
			if err := root.Chmod(dir[1:], 0o755); err != nil {
				return err
			}
		}
	}
	return nil
}

func replaceFile(root *os.Root, name, text string) error {
	return errors.Join(root.RemoveAll(name), root.WriteFile(name, []byte(text), 0o644), root.Chmod(name, 0o644))
}

// openMounts is openGrants with the volumes, followed by the root file system if there is one.
func (c *cell) openMounts(spec Spec) ([]*os.File, []protocol.MountTarget, error) {
	files, targets, err := c.openGrants(spec)
	if err == nil && (spec.Volume != nil || spec.Overlay != nil) {
		files, targets, err = c.addVolumes(spec, files, targets)
	}
	if err == nil && len(spec.Attachments) > 0 {
		files, targets, err = c.addAttachments(spec.Attachments, files, targets)
	}
	if err != nil || spec.RootFS == "" || spec.Writable {
		return files, targets, err
	}
	root, err := c.openRootFS(spec.RootFS, targets)
	if err != nil {
		return files, nil, fmt.Errorf("mount the image: %w", err)
	}
	return append(files, root), append(targets, protocol.MountTarget{Root: true}), nil
}

func (c *cell) openRootFS(dir string, targets []protocol.MountTarget) (*os.File, error) {
	layers, err := rootLayers(dir)
	if err != nil {
		return nil, err
	}
	source, err := os.OpenFile(dir, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	points := slices.DeleteFunc(slices.Clone(targets), func(m protocol.MountTarget) bool { return layout.InScratch(m.Target) || m.Nested })
	for _, dir := range layout.CarriedDirs {
		points = append(points, protocol.MountTarget{Target: dir, Dir: true})
	}
	lacksPoints := func(root *os.File) bool {
		return slices.ContainsFunc(points, func(m protocol.MountTarget) bool { return !hasMountPoint(root, m) })
	}
	if len(layers) > 1 {
		merged, err := mountLayers(layers, "", "")
		if err != nil || !lacksPoints(merged) {
			return merged, err
		}
		merged.Close()
	}
	if len(layers) > 1 || lacksPoints(source) {
		return c.overlay(layers, points)
	}
	tree, err := unix.OpenTree(int(source.Fd()), "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH)
	if err != nil {
		return nil, err
	}
	// A data directory may be mounted noexec; this clone is the sandbox's alone.
	if err := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: linux.ReadOnlyAttrs, Attr_clr: unix.MOUNT_ATTR_NOEXEC, Propagation: unix.MS_PRIVATE}); err != nil {
		unix.Close(tree)
		return nil, err
	}
	return os.NewFile(uintptr(tree), dir), nil
}

func hasMountPoint(root *os.File, m protocol.MountTarget) bool {
	return checkMountPoint(int(root.Fd()), m.Target, m.Dir) == nil
}

// overlay puts a layer of empty mount points over the others, hiding any link in their
// way. The layer is on disk because overlayfs takes no detached mount before Linux 6.15.
func (c *cell) overlay(layers []string, points []protocol.MountTarget) (_ *os.File, err error) {
	if c.mountPoints, err = os.MkdirTemp(filepath.Dir(layers[0]), "mounts-"); err != nil {
		return nil, err
	}
	for _, m := range points {
		if name := c.mountPoints + m.Target; m.Dir {
			err = os.MkdirAll(name, 0o755)
		} else {
			err = errors.Join(os.MkdirAll(path.Dir(name), 0o755), os.WriteFile(name, nil, 0o644))
		}
		if err != nil {
			return nil, err
		}
	}
	err = filepath.WalkDir(c.mountPoints, func(name string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Chmod(name, 0o755)) // whatever the umask
	})
	if err != nil {
		return nil, err
	}
	return mountLayers(append([]string{c.mountPoints}, layers...), "", "")
}

// wantsSudo reports whether a root has the empty file of PrepareWritable or of a Skeleton at a path.
func wantsSudo(root *os.Root, name string) bool {
	dir, err := root.Open(".")
	if err != nil {
		return false
	}
	defer dir.Close()
	info, err := root.Lstat(name[1:])
	return err == nil && info.Mode().IsRegular() && info.Size() == 0 && hasMountPoint(dir, protocol.MountTarget{Target: name})
}
