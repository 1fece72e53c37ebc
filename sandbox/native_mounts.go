package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/rootlayers"
)

func (c *initProcess) openGrants(spec Spec) (files []*os.File, targets []protocol.MountTarget, err error) {
	owner := func(uid, gid uint32) (int, error) {
		req := &protocol.OwnerRequest{As: c.who.inside, OnDisk: linux.UserIDs{UID: uid, GID: gid}, AllGroups: c.rt.groups.shared}
		fd, _, err := c.l.call(protocol.Request{Owner: req}, nil)
		return fd, err
	}
	for _, i := range mountOrder(spec.Mounts) {
		m := spec.Mounts[i]
		if inFile := slices.ContainsFunc(targets, func(t protocol.MountTarget) bool { return !t.Dir && linux.Within(m.Target, t.Target) }); inFile {
			return files, nil, badMountPoint(m.Target, unix.ENOTDIR)
		}
		m.off = c.rt.off
		fd, dir, err := openInTime(m, func() (int, bool, error) { return openGrant(m, fmt.Sprintf("Mounts[%d].Source", i), owner) })
		if err != nil {
			return files, nil, err
		}
		c.meets = c.meets || dir
		files = append(files, os.NewFile(uintptr(fd), m.Source))
		targets = append(targets, protocol.MountTarget{Target: m.Target, Dir: dir, Writable: m.Writable, Nested: outerOf(spec.Mounts, i) >= 0})
	}
	if files, targets, err = c.addInnerMounts(spec, files, targets); err != nil {
		return files, nil, err
	}
	if spec.Program != "" {
		f, err := c.rt.client.openOrSelf()
		if err != nil {
			return files, nil, err
		}
		files, targets = append(files, f), append(targets, protocol.MountTarget{Target: spec.Program})
	}
	if len(spec.Secrets) > 0 || spec.secretsLater {
		f, err := openSecrets()
		if err != nil {
			return files, nil, err
		}
		files = append(files, f)
		if spec.secretsLater {
			c.secrets, err = retain(f)
		} else {
			err = fillSecrets(f, spec.Secrets, c.who.host)
		}
		if err != nil {
			return files, nil, err
		}
		targets = append(targets, protocol.MountTarget{Target: secretsDir(spec.Build), Dir: true})
	}
	if spec.Scratch != nil {
		bounds := *spec.Scratch
		if c.rt.off&protocol.CtlTmp != 0 {
			bounds = Scratch{} // none
		}
		f, err := openScratch(&bounds, c.who.host)
		if err != nil {
			return files, nil, err
		}
		files = append(files, f)
		targets = append(targets, protocol.MountTarget{Target: spec.Scratch.Target, Dir: true, Writable: true})
		if c.scratch, err = retain(f); err != nil {
			return files, nil, err
		}
	}
	return files, targets, nil
}

// openMounts is openGrants with the volumes, followed by the root file system if there is one.
func (c *initProcess) openMounts(spec Spec) ([]*os.File, []protocol.MountTarget, error) {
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

func (c *initProcess) openRootFS(dir string, targets []protocol.MountTarget) (*os.File, error) {
	layers, err := rootlayers.List(dir)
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
		merged, err := rootlayers.Mount(layers, "", "")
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

// overlay puts a layer of empty mount points over the others, hiding any link in their
// way. The layer is on disk because overlayfs takes no detached mount before Linux 6.15.
func (c *initProcess) overlay(layers []string, points []protocol.MountTarget) (_ *os.File, err error) {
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
	return rootlayers.Mount(append([]string{c.mountPoints}, layers...), "", "")
}

// addVolumes adds the mounts of Spec.Volume and Spec.Overlay to those of the grants.
func (c *initProcess) addVolumes(spec Spec, files []*os.File, targets []protocol.MountTarget) ([]*os.File, []protocol.MountTarget, error) {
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

// addAttachments adds to the other mounts of a native sandbox.
func (c *initProcess) addAttachments(attachments []Attachment, files []*os.File, targets []protocol.MountTarget) ([]*os.File, []protocol.MountTarget, error) {
	mapping, _, err := c.l.call(protocol.Request{Owner: &protocol.OwnerRequest{As: c.who.inside, Root: true}}, nil)
	if err != nil {
		return files, nil, err
	}
	defer unix.Close(mapping)
	s := &stage{user: c.who.host, volumes: map[*Volume]string{}, files: files, targets: targets}
	err = linux.AwaitThread(func() error {
		if err := s.enter(); err != nil {
			return err
		}
		for _, a := range attachments {
			if err := s.exportAttachment(a, mapping); err != nil {
				return fmt.Errorf("mount %s: %w", a.Target, err)
			}
		}
		return nil
	})
	return s.files, s.targets, err
}

// addInnerMounts adds the submounts or their placeholders, and the covers of hidden directories, to the open grants.
// It returns all open files, also with an error.
func (c *initProcess) addInnerMounts(spec Spec, granted []*os.File, places []protocol.MountTarget) (files []*os.File, targets []protocol.MountTarget, err error) {
	tree := &mountTree{account: spec.Account, user: c.who.host, offered: spec.UsableOffers()}
	if len(spec.Mounts)+len(tree.offered) == 0 {
		return granted, places, nil
	}
	c.meets = c.meets || len(tree.offered) > 0
	for at, i := range mountOrder(spec.Mounts) {
		tree.mounts = append(tree.mounts, openedMount{MountTarget: places[at], file: granted[at], source: spec.Mounts[i].Source, granted: true})
	}
	err = tree.completeWithOffers(spec.Mounts)
	for _, m := range tree.mounts {
		files = append(files, m.file)
		targets = append(targets, m.MountTarget)
	}
	c.mountWarning, c.mountHint = tree.warning(), tree.hint()
	return files, targets, err
}
