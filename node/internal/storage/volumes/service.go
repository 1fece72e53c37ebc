// Package volumes mounts named volumes in sandboxes, and publishes what those write.
//
// A reader gets a layer that the node's other readers share. A cache or a writer gets a working
// copy, which package workcopy saves and rescues. A writer's is recorded in fsm.Volume, so that
// it outlives its attempt. Package volumefiles edits versions on a server, without a sandbox.
//
// Each writable mount has a goroutine that guards the disk, and each task one that saves.
//
// A volume's writer has a working copy of its own, apart from its workspace's. So the changes outlive a
// deleted workspace, a plain task gets the same guarantees, and the disk's size enforces the volume's
// limit. In return, a workspace and its volumes are not saved at one instant, except with a memory
// image, which records their versions.
package volumes

import (
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/storage/workcopy/savefile"
)

// rememberedVolumes is for how many volumes a node remembers what it has captured.
const rememberedVolumes = 32

// Service has the volumes that are mounted on this node.
type Service struct {
	host     *feature.Host
	copies   *workcopy.Service
	flush    Flusher
	writable sync.Map                                   // has each *volumeMount with an open copy as a key
	packers  *lru.Cache[fsm.VolumeRef, savefile.Packer] // of each volume's last capture
}

// Feature is built on every node.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Service, error) {
	s := &Service{host: h, copies: workcopy.Feature.Of(h)}
	s.packers, _ = lru.New[fsm.VolumeRef, savefile.Packer](rememberedVolumes) // the size is valid
	s.copies.CountOpen(s.openCopies)
	return s, nil
})

func (s *Service) openCopies(yield func(workcopy.OpenCopy) bool) {
	s.writable.Range(func(key, _ any) bool {
		m := key.(*volumeMount)
		return yield(workcopy.OpenCopy{Namespace: m.Volume.Namespace, Files: m.Files, UsedBytes: m.usedBytes.Load()})
	})
}
