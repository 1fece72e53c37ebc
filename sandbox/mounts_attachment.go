package sandbox

import (
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// mountAttachment returns a detached mount of an attachment.
func (s *stage) mountAttachment(a Attachment, mapping int) (*os.File, error) {
	if !a.Writable() {
		return s.mountReadOnly(a, mapping)
	}
	tree, err := s.merge(a.Volume, a.Layers, mapping)
	if err != nil {
		return nil, err
	}
	return cloneDir(path.Join(tree, a.Dir), 0, -1)
}

func (s *stage) mountReadOnly(a Attachment, mapping int) (_ *os.File, err error) {
	switch len(a.Layers) {
	case 0:
		return nil, invalid("Attachments", "%s has no layers", a.Target)
	case 1:
		return cloneDir(path.Join(a.Layers[0], a.Dir), linux.ReadOnlyAttrs, mapping)
	}
	lower := make([]string, len(a.Layers))
	for i, layer := range a.Layers {
		if lower[i], err = s.attachMapped(layer, linux.ReadOnlyAttrs, mapping); err != nil {
			return nil, err
		}
	}
	if err := s.actAsUser(); err != nil {
		return nil, err
	}
	mount, err := linux.NewMount("overlay", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV, [][2]string{{"lowerdir", strings.Join(lower, ":")}})
	if err != nil {
		return nil, err
	}
	tree, err := s.attach(mount)
	if err != nil {
		return nil, err
	}
	return cloneDir(path.Join(tree, a.Dir), linux.ReadOnlyAttrs, -1)
}

// cloneDir is linux.CloneMount for a name that an archive may have made a link.
func cloneDir(dir string, flags uint64, mapping int) (*os.File, error) {
	if info, err := os.Lstat(dir); err == nil && !info.IsDir() {
		return nil, invalid("Attachments", "the content is not a directory")
	}
	return linux.CloneMount(dir, flags, mapping)
}

// makeInnerMountPoint creates the mount point of a target in dir, which the sandbox has at outer.
func (s *stage) makeInnerMountPoint(dir, outer, target string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := s.actAsUser(); err != nil {
		return err
	}
	return makeMountPoint(root, protocol.MountTarget{Target: strings.TrimPrefix(target, outer), Dir: true})
}

func (s *stage) exportAttachment(a Attachment, mapping int) error {
	outer := slices.IndexFunc(s.targets, func(m protocol.MountTarget) bool {
		if m.Root { // it comes last
			return m.OwnTmp || !layout.InScratch(a.Target)
		}
		return linux.Within(a.Target, m.Target)
	})
	if outer >= 0 {
		if err := s.makeInnerMountPoint(linux.ProcPath(s.files[outer]), s.targets[outer].Target, a.Target); err != nil {
			return err
		}
	}
	mount, err := s.mountAttachment(a, mapping)
	if err != nil {
		return err
	}
	at := len(s.targets)
	if at > 0 && s.targets[at-1].Root {
		at--
	}
	s.files = slices.Insert(s.files, at, mount)
	s.targets = slices.Insert(s.targets, at, protocol.MountTarget{Target: a.Target, Dir: true, Writable: a.Writable(), Prepared: outer >= 0})
	return nil
}
