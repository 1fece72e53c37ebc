package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/etcfiles"
	"holdfast/sandbox/internal/layout"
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

func hasMountPoint(root *os.File, m protocol.MountTarget) bool {
	return checkMountPoint(int(root.Fd()), m.Target, m.Dir) == nil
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

// checkMountPoint says why a path below a directory cannot take a file or directory, or returns nil.
func checkMountPoint(root int, relative string, dir bool) error {
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_SYMLINKS}
	fd, err := unix.Openat2(root, relative, &how)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return fmt.Errorf("inspect it: %w", err)
	}
	if isDir := st.Mode&unix.S_IFMT == unix.S_IFDIR; isDir != dir {
		return unix.ENOTDIR
	}
	return nil
}

// makeMountPoint makes a path reachable without a symbolic link. What is in the way is
// renamed: an image or an earlier sandbox may have left anything there. None runs now.
func makeMountPoint(root *os.Root, m protocol.MountTarget) error {
	parts := strings.Split(m.Target[1:], "/")
	for i := range parts {
		name, wantDir := strings.Join(parts[:i+1], "/"), m.Dir || i+1 < len(parts)
		info, err := root.Lstat(name)
		switch {
		case err == nil && (wantDir && info.IsDir() || !wantDir && info.Mode().IsRegular()):
			continue
		case err == nil:
			err = root.Rename(name, name+".moved")
		case errors.Is(err, fs.ErrNotExist):
			err = nil
		}
		if err == nil && wantDir {
			err = root.Mkdir(name, 0o755)
		} else if err == nil {
			err = root.WriteFile(name, nil, 0o644)
		}
		if err != nil {
			return fmt.Errorf("create the mount point %s: %w", m.Target, err)
		}
	}
	return nil
}
