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
)

// Overlay is a writable file tree over read-only layers. On disk, the files of all
// layers belong to user and group 0; ID-mapped mounts show them as the sandbox's
// own. So layers can be shared, and outlive a sandbox and its user ID.
//
// The layers have the format of overlayfs. A renamed directory of a lower layer has
// the attribute trusted.overlay.redirect in the upper one. A sandbox cannot set such
// attributes, but the kernel trusts them: they must never be taken from an archive.
type Overlay struct {
	Volume *Volume // holds the upper layer
	// Layers are host directories, the topmost first. The sandbox can read all of
	// their content. They must not change while in use, nor hold sockets or FIFOs.
	Layers []string
	// Dirs are created if they are missing. Unless Spec.Writable is set, they are
	// all that the sandbox sees of the tree, each at its own path.
	Dirs []string
	// KeepTmp keeps /tmp with the rest of the tree. Otherwise each start resets it.
	KeepTmp bool
}

// User is who a command is inside its sandbox. On the host it has an ID of its own.
type User struct{ UID, GID uint32 }

// AbilityWritable is the ability of a machine that can put a volume on disk over layers.
const AbilityWritable = "writable"

const (
	maxLayers = 64 // their names must fit into a mount option of 256 bytes
	maxUserID = 1<<31 - 1
)

// CanOverlay says why Overlay.Layers and Spec.Writable cannot be used on this machine.
// It goes by the kernel's version, unless Runtime.TryVolumes has shown that they work.
func CanOverlay() error { return hostFacts{kernel: kernelVersion()}.canOverlay() }

func (h hostFacts) canOverlay() error {
	if !h.atLeast(5, 19) && !overlayWorked.Load() {
		return &ErrCannotIsolate{Ability: AbilityWritable, Reason: "overlayfs cannot use ID-mapped layers", Remedy: "run Linux 5.19 or newer"}
	}
	return nil
}

func (s Spec) validOverlay() error {
	o := s.Overlay
	switch {
	case s.User != nil && max(s.User.UID, s.User.GID) > maxUserID:
		return invalid("User", "%d:%d, want IDs up to %d", s.User.UID, s.User.GID, maxUserID)
	case s.Writable && (o == nil || s.RootFS == ""):
		return invalid("Writable", "needs RootFS and Overlay")
	case s.NodePrograms && !s.Writable:
		return invalid("NodePrograms", "needs Writable")
	case s.Build && (!s.Writable || s.NodePrograms || !o.KeepTmp || s.Volume != nil):
		return invalid("Build", "needs a Writable image with KeepTmp, and no Volume")
	case o == nil:
		return nil
	case o.Volume == nil:
		return invalid("Overlay.Volume", "is missing")
	case len(o.Layers) > maxLayers || len(o.Dirs) > maxDepth:
		return invalid("Overlay", "%d layers and %d directories, at most %d and %d", len(o.Layers), len(o.Dirs), maxLayers, maxDepth)
	}
	var others []Mount
	if !s.Writable { // there they are no mounts
		others = slices.Clone(s.Mounts)
		if s.Scratch != nil {
			others = append(others, Mount{Target: s.Scratch.Target})
		}
	}
	for _, dir := range o.Dirs {
		if err := validTarget("Overlay.Dirs", dir, others); err != nil {
			return err
		}
		others = append(others, Mount{Target: dir})
	}
	return nil
}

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

// addVolumes adds the mounts of Spec.Volume and Spec.Overlay to those of the grants.
func (c *cell) addVolumes(spec Spec, files []*os.File, targets []protocol.MountTarget) ([]*os.File, []protocol.MountTarget, error) {
	s := &stage{user: c.who.host, volumes: map[*Volume]string{}, files: files, targets: targets}
	mapping := -1
	if spec.Overlay != nil || len(spec.VolumeLayers) > 0 {
		var err error
		if mapping, _, err = c.l.call(protocol.Request{Owner: &protocol.OwnerRequest{As: c.who.inside, Root: true}}, nil); err != nil {
			return files, nil, err
		}
		defer unix.Close(mapping)
	}
	if spec.Writable {
		var err error
		if s.sudo, err = openSelf(true); err != nil { // only in the node's own mount namespace
			return files, nil, err
		}
		defer s.sudo.Close()
	}
	done := make(chan error)
	linux.OnThread(func() { done <- s.build(spec, mapping) })
	if err := <-done; err != nil {
		return s.files, nil, fmt.Errorf("mount the writable directories: %w", err)
	}
	return s.files, s.targets, nil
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
		if err := s.export(files, protocol.MountTarget{Target: v.target, Dir: true}); err != nil {
			return err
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
		image, err := rootLayers(spec.RootFS)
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
