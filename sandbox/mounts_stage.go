package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/rootlayers"
)

// stage is a mount namespace of one thread, which ends with it. Before Linux 6.15
// a mount must be attached there to be cloned or to become a layer. Its paths are
// relative to the thread's working directory.
type stage struct {
	user    User // on the host
	mounts  int
	volumes map[*Volume]string

	sudo *os.File // a mount of this program, for a writable root

	files   []*os.File // the detached mounts for the sandbox
	targets []protocol.MountTarget
}

func (s *stage) build(spec Spec, mapping int) error {
	if err := s.enter(); err != nil {
		return err
	}
	if spec.Build {
		if err := s.addBuildDir(spec.Overlay.Volume, mapping); err != nil {
			return err
		}
	}
	v := spec.Volume
	if v != nil {
		dir, err := s.attachVolume(v)
		if err = cmp.Or(err, v.handOver(volumeFiles, s.user)); err != nil {
			return err
		}
		if err := s.addAnnex(v, dir, s.export); err != nil {
			return err
		}
		files := dir + "/" + volumeFiles
		if len(spec.VolumeLayers) > 0 {
			if files, err = s.addVolumeLayers(v, dir, spec.VolumeLayers, mapping); err != nil {
				return err
			}
		}
		if !spec.VolumeOnlyTmp {
			if err := s.export(files, protocol.MountTarget{Target: v.target, Dir: true}); err != nil {
				return err
			}
		}
	}
	tmpInTree := false
	if spec.Overlay != nil {
		v = spec.Overlay.Volume
		var err error
		if tmpInTree, err = spec.Overlay.prepareTmp(spec.Writable); err != nil {
			return err
		}
	}
	if v.onDisk && !tmpInTree {
		if err := s.addTmp(v); err != nil {
			return err
		}
	}
	if spec.Overlay == nil {
		return nil
	}
	return s.addOverlay(spec, mapping, tmpInTree)
}

func (s *stage) enter() error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("create a mount namespace: %w", err)
	}
	unix.Umask(0) // this thread's own, since the unshare
	// Otherwise the next mount would appear on the host, too.
	if err := unix.Mount("", "/", "", unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the root mount private: %w", err)
	}
	dir, err := linux.NewMount("tmpfs", 0, nil)
	if err != nil {
		return err
	}
	defer dir.Close()
	return cmp.Or(unix.MoveMount(int(dir.Fd()), "", unix.AT_FDCWD, "/", unix.MOVE_MOUNT_F_EMPTY_PATH), unix.Fchdir(int(dir.Fd())))
}

// attach closes a detached mount and returns its path.
func (s *stage) attach(mount *os.File) (string, error) {
	defer mount.Close()
	s.mounts++
	name := strconv.Itoa(s.mounts)
	if err := os.Mkdir(name, 0o700); err != nil {
		return "", err
	}
	return name, os.NewSyscallError("move_mount", unix.MoveMount(int(mount.Fd()), "", unix.AT_FDCWD, name, unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// attachVolume leaves the volume a fresh clone, since a mount can be attached only once.
func (s *stage) attachVolume(v *Volume) (dir string, err error) {
	if dir = s.volumes[v]; dir != "" {
		return dir, nil
	}
	if dir, err = s.attach(v.mount); err != nil {
		return "", err
	}
	s.volumes[v] = dir
	v.mount, err = linux.CloneMount(dir, 0, -1)
	return dir, err
}

func (s *stage) attachMapped(dir string, flags uint64, mapping int) (string, error) {
	mount, err := linux.CloneMount(dir, flags, mapping)
	if err != nil {
		return "", err
	}
	return s.attach(mount)
}

// export gives the sandbox a writable mount of dir. /tmp comes first, because other
// mount points may lie in it.
func (s *stage) export(dir string, m protocol.MountTarget) error {
	mount, err := linux.CloneMount(dir, 0, -1)
	if err != nil {
		return err
	}
	at := len(s.files)
	if m.Writable = true; m.Target == "/tmp" {
		at = 0
	}
	s.files, s.targets = slices.Insert(s.files, at, mount), slices.Insert(s.targets, at, m)
	return nil
}

func (s *stage) addTmp(v *Volume) error {
	dir, err := s.attachVolume(v)
	if err = cmp.Or(err, RemoveTree(v.top, volumeTmp)); err != nil {
		return err
	}
	if err := os.Mkdir(dir+"/"+volumeTmp, fs.ModeSticky|0o777); errors.Is(err, unix.ENOSPC) {
		return nil // with /tmp in memory, the user can still start and delete something
	} else if err != nil {
		return err
	}
	return s.export(dir+"/"+volumeTmp, protocol.MountTarget{Target: "/tmp", Dir: true})
}

// prepareTreeTmp prepares the tree's own /tmp, in which an earlier sandbox may have left
// anything in the place of a mount point.
func (s *stage) prepareTreeTmp(merged *os.Root, build bool) error {
	tmp := protocol.MountTarget{Target: "/tmp", Dir: true}
	if !build {
		if err := makeMountPoint(merged, tmp); err != nil {
			return err
		}
		_ = merged.Chmod("tmp", fs.ModeSticky|0o777) // a full volume must still start
	}
	for i, m := range s.targets {
		if !linux.Within(m.Target, tmp.Target) || m.Nested {
			continue
		}
		if err := makeMountPoint(merged, m); err != nil {
			return err
		}
		s.targets[i].Prepared = true
	}
	return nil
}

func (s *stage) addOverlay(spec Spec, mapping int, tmpInTree bool) error {
	v, layers := spec.Overlay.Volume, spec.Overlay.Layers
	if spec.Writable {
		image, err := rootlayers.List(spec.RootFS)
		if err != nil {
			return err
		}
		layers = slices.Concat(layers, image)
	}
	tree, err := s.merge(v, layers, mapping)
	if err != nil {
		return err
	}
	if v.merged != nil {
		v.merged.Close()
	}
	if v.merged, err = os.OpenRoot(tree); err != nil {
		return err
	}
	if tmpInTree {
		if err := s.prepareTreeTmp(v.merged, spec.Build); err != nil {
			return err
		}
	}
	for _, link := range spec.usableLinks(true) {
		link.MakeIn(v.merged)
	}
	if spec.Writable {
		return s.addRoot(tree, v.merged, spec, tmpInTree)
	}
	if tmpInTree {
		if err := s.export(tree+"/tmp", protocol.MountTarget{Target: "/tmp", Dir: true}); err != nil {
			return err
		}
	}
	for _, dir := range spec.Overlay.Dirs {
		m := protocol.MountTarget{Target: dir, Dir: true}
		if err := makeMountPoint(v.merged, m); err != nil {
			return err
		}
		if err := s.export(tree+dir, m); err != nil {
			return err
		}
	}
	return nil
}

// merge returns the path of the upper layer over the others. It leaves the thread
// with the file system IDs of the sandbox's user.
func (s *stage) merge(v *Volume, layers []string, mapping int) (string, error) {
	unmapped, err := s.attachVolume(v)
	if err != nil {
		return "", err
	}
	dir, err := s.attachMapped(unmapped, 0, mapping)
	if errors.Is(err, linux.ErrCannotMap) && !v.onDisk { // tmpfs before Linux 6.3
		dir, err = unmapped, cmp.Or(v.handOver(volumeUpper, s.user), v.handOver(volumeWorkDir, s.user))
	}
	if err != nil {
		return "", err
	}
	lower := make([]string, len(layers))
	for i, layer := range layers {
		if lower[i], err = s.attachMapped(layer, linux.ReadOnlyAttrs, mapping); err != nil {
			return "", err
		}
	}
	if err := s.actAsUser(); err != nil || len(layers) == 0 {
		return dir + "/" + volumeUpper, err
	}
	// Without redirect_dir, renaming a directory of a lower layer fails with EXDEV.
	// Without index and metacopy, the upper layer holds whole files and fits any lower ones.
	mount, err := linux.NewMount("overlay", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV, [][2]string{
		{"lowerdir", strings.Join(lower, ":")}, {"upperdir", dir + "/" + volumeUpper}, {"workdir", dir + "/" + volumeWorkDir},
		{"redirect_dir", "on"}, {"index", "off"}, {"metacopy", "off"},
	})
	if err != nil {
		return "", err
	}
	return s.attach(mount)
}

// actAsUser lets this thread create files on the ID-mapped mounts, where root has no ID.
// Overlayfs works with the credentials of the thread that mounted it, for life.
func (s *stage) actAsUser() error {
	header, caps := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	// Changing the user clears the capabilities over files.
	err := cmp.Or(unix.Capget(&header, &caps[0]), unix.Setfsgid(int(s.user.GID)), unix.Setfsuid(int(s.user.UID)), unix.Capset(&header, &caps[0]))
	return os.NewSyscallError("setfsuid", err)
}

// addRoot makes the merged tree the sandbox's root, with every mount point that it needs.
func (s *stage) addRoot(tree string, merged *os.Root, spec Spec, ownTmp bool) error {
	carried, sudo := layout.CarriedDirs, layout.SudoPath
	if spec.NodePrograms {
		carried = slices.Concat(layout.CarriedDirs, NodeSkeleton().mountPoints())
		sudo = layout.NodeSudoPath
	}
	points := slices.DeleteFunc(slices.Clone(s.targets), func(m protocol.MountTarget) bool {
		return layout.InScratch(m.Target) || linux.Within(m.Target, BuildDir) || m.Nested
	})
	for _, dir := range carried {
		if dir != "/tmp" || !ownTmp {
			points = append(points, protocol.MountTarget{Target: dir, Dir: true})
		}
	}
	for _, m := range points {
		if err := makeMountPoint(merged, m); err != nil {
			return err
		}
	}
	for _, dir := range spec.Overlay.Dirs {
		_ = merged.MkdirAll(dir[1:], 0o755) // whatever the user put in its place stays
	}
	if !spec.Build && wantsSudo(merged, sudo) {
		if err := s.addSudo(sudo); err != nil {
			return err
		}
	}
	return s.export(tree, protocol.MountTarget{Root: true, NodePrograms: spec.NodePrograms, OwnTmp: ownTmp})
}

func (s *stage) addSudo(target string) error {
	program, err := linux.DuplicateFile(s.sudo)
	if err == nil {
		s.files, s.targets = append(s.files, program), append(s.targets, protocol.MountTarget{Target: target})
	}
	return err
}
