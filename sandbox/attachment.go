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
	"holdfast/sandbox/internal/holder"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// Attachment is a directory tree that outlives the sandbox. Like those of an Overlay, the files
// that belong to user and group 0 on disk are the sandbox's user's. Setuid bits have no effect.
type Attachment struct {
	// Target is as of a Mount, but may lie inside the sandbox's own writable directories.
	Target string
	// Layers are like those of an Overlay. Without a Volume there is at least one.
	Layers []string
	// Volume, if set, makes the tree writable, and holds its upper layer.
	Volume *Volume
	// Dir is the directory of the tree that is shown at Target. It must exist.
	Dir string
}

// Writable reports whether the sandbox can change the tree.
func (a Attachment) Writable() bool { return a.Volume != nil }

const maxAttachments = 16

func (s Spec) validAttachments() error {
	if len(s.Attachments) == 0 {
		return nil
	}
	if len(s.Attachments) > maxAttachments {
		return invalid("Attachments", "%d, at most %d", len(s.Attachments), maxAttachments)
	}
	taken := []string{SecretsFolder, agent.Path}
	if s.Scratch != nil {
		taken = append(taken, s.Scratch.Target)
	}
	for i, a := range s.Attachments {
		field := fmt.Sprintf("Attachments[%d].Target", i)
		if err := validTarget(field, a.Target, s.Mounts); err != nil {
			return err
		}
		for _, other := range taken {
			if linux.Within(a.Target, other) || linux.Within(other, a.Target) {
				return invalid(field, "%s and %s overlap", a.Target, other)
			}
		}
		taken = append(taken, a.Target)
	}
	return nil
}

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

// addAttachments adds to the other mounts of a native sandbox.
func (c *cell) addAttachments(attachments []Attachment, files []*os.File, targets []protocol.MountTarget) ([]*os.File, []protocol.MountTarget, error) {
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

// addAttachments adds them to a guest. Its default user and its root trade IDs on disk,
// so that files without an owner are the default user's and every user can still own some.
func (b *jailBuilder) addAttachments() error {
	g := b.guest
	if len(g.spec.Attachments) == 0 {
		return nil
	}
	mapping, err := holder.NewUserNamespace(g.tradedIDs(g.user.UID), g.tradedIDs(g.user.GID))
	if err != nil {
		return err
	}
	defer unix.Close(mapping)
	b.user = g.onHost(g.user)
	for _, a := range g.spec.Attachments {
		if err := b.shareAttachment(a, mapping); err != nil {
			return fmt.Errorf("mount %s: %w", a.Target, err)
		}
	}
	return nil
}

func (b *jailBuilder) shareAttachment(a Attachment, mapping int) error {
	if i := slices.IndexFunc(b.binds, func(outer bind) bool { return linux.Within(a.Target, outer.Target) }); i >= 0 {
		if err := b.makeInnerMountPoint("."+b.binds[i].source, b.binds[i].Target, a.Target); err != nil {
			return err
		}
	}
	mount, err := b.mountAttachment(a, mapping)
	if err != nil {
		return err
	}
	return b.share(mount, protocol.MountTarget{Target: a.Target, Dir: true, Writable: a.Writable(), NoSuid: true})
}

// makeAttachmentPoints creates their mount points in a guest's root. New directories become the
// default user's, including the point itself, which a copy without the attachment will show.
func (b *jailBuilder) makeAttachmentPoints(root *os.Root) error {
	uid, gid := b.guest.onHost(b.guest.user).ids()
	for _, a := range b.guest.spec.Attachments {
		var missing []string
		for dir := a.Target; dir != "/"; dir = path.Dir(dir) {
			if _, err := root.Lstat(dir[1:]); errors.Is(err, fs.ErrNotExist) {
				missing = append(missing, dir[1:])
			}
		}
		if err := makeMountPoint(root, protocol.MountTarget{Target: a.Target, Dir: true}); err != nil {
			return err
		}
		for _, dir := range missing {
			if err := root.Lchown(dir, uid, gid); err != nil {
				return err
			}
		}
	}
	return nil
}
