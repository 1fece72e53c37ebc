package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/holder"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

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
