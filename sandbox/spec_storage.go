package sandbox

import (
	"fmt"
	"slices"

	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/linux"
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

const (
	maxLayers = 64 // their names must fit into a mount option of 256 bytes
	maxUserID = 1<<31 - 1
)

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

func (s Spec) validVolume() error {
	if len(s.VolumeLayers) > maxLayers || len(s.VolumeLayers) > 0 && s.Volume == nil {
		return invalid("VolumeLayers", "need a Volume, and at most %d", maxLayers)
	}
	if s.Volume == nil {
		return nil
	}
	if x := s.Scratch; x != nil && (linux.Within(x.Target, s.Volume.target) || linux.Within(s.Volume.target, x.Target)) {
		return invalid("Scratch.Target", "%s and the volume at %s overlap", x.Target, s.Volume.target)
	}
	return validTarget("Volume", s.Volume.target, s.Mounts)
}

// minScratch is the least size of a scratch folder: a few pages of files.
const minScratch = 16 << 10

func (s Spec) validScratch() error {
	if s.Scratch == nil {
		return nil
	}
	if err := validTarget("Scratch.Target", s.Scratch.Target, s.Mounts); err != nil {
		return err
	}
	if b := s.Scratch.Bytes; b < minScratch || b > maxLimit {
		return invalid("Scratch.Bytes", "%d, want %d to %d", b, minScratch, int64(maxLimit))
	}
	// One inode is the folder's own.
	if n := s.Scratch.Inodes; n < 2 || n > maxLimit {
		return invalid("Scratch.Inodes", "%d, want 2 or more", n)
	}
	return nil
}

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
