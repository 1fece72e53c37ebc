package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/share"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/node/internal/workspace/savefile"
	"holdfast/node/worker"
	"holdfast/sandbox"
)

// This file gives an attempt its volumes. A reader gets a layer that the node's other readers
// share. A cache or a writer gets a working copy of its own, with space for the volume's limit.

// volumeMount is one volume of one attempt. Its saves must not overlap.
type volumeMount struct {
	fsm.VolumeMount
	volumeOrigin
	attempt *attempt.Attempt
	service *Service
	notice  string // for the task's result

	// The rest is unused by a reader, except for saved.
	files     *copystore.Copy
	baseline  copystore.Baseline // until the files may differ from the version that was mounted
	stored    map[string]bool    // the chunks of that version, until the first capture
	saved     string             // the digest of the files at the last capture
	recorded  string             // what the state last got of them
	failed    bool               // the last save has; for a cache, only its capture counts
	clean     bool               // the final save is recorded
	usedBytes atomic.Int64
	shortage  atomic.Pointer[error] // why the node has refused it more space
}

// volumeMounts are all volumes of an attempt.
type volumeMounts []*volumeMount

// mountVolumes puts an attempt's volumes into its sandbox's spec, until the attempt ends.
// With memory, they are the versions of the workspace's memory image as far as possible.
func (s *Service) mountVolumes(ctx context.Context, a *attempt.Attempt, memory bool) (mounts volumeMounts, err error) {
	for i, mount := range a.Spec.Shape.Volumes {
		m := &volumeMount{VolumeMount: mount, attempt: a, service: s}
		if m.volumeOrigin, err = findVolume.Call(ctx, a, volumeQuery{Mount: uint(i), Memory: memory}); err != nil {
			return nil, err
		}
		m.saved = m.Volume.Blob
		m.recorded = m.Volume.Blob
		m.notice = VolumeNotice(m.Volume)
		if mount.Mode == fsm.VolumeReadOnly {
			err = m.mountLayer(ctx, i == 0)
		} else {
			err = m.mountCopy(ctx)
		}
		if err != nil {
			return nil, m.startError(ctx, err)
		}
		m.Manifest = blobs.Manifest{}
		mounts = append(mounts, m)
	}
	return mounts, nil
}

// startError makes an error final, unless another attempt could succeed.
func (m *volumeMount) startError(ctx context.Context, err error) error {
	err = fmt.Errorf("mount volume %s: %w", m.Name, err)
	switch {
	case errors.Is(err, blob.ErrDoesNotFit):
		return &worker.SpecError{Err: fmt.Errorf("%w: run holdfast volume update %s --size SIZE", err, m.Name)}
	case ctx.Err() != nil, blobs.Temporary(err), errors.Is(err, copystore.ErrBusy), m.attempt.Key.Attempt < spaceTries:
		return err
	}
	return &worker.SpecError{Err: err}
}

// mountLayer waits for disk space only if told to: attempts that hold layers could wait for each other.
func (m *volumeMount) mountLayer(ctx context.Context, wait bool) error {
	a := m.attempt
	owners := hasUsers(a.Spec)
	shared := copystore.Input{
		Namespace: m.Volume.Namespace, Key: fmt.Sprintf("volume %s %t", m.Volume.Blob, owners), Size: max(m.Manifest.Size, 1), Required: true,
		Unpack: func(root *os.Root, reserve func(int64) error) error {
			dir, err := root.Open(".")
			if err != nil {
				return err
			}
			defer dir.Close()
			options := savefile.UnpackOptions{MaxBytes: m.Manifest.Size, ReserveInodes: reserve, Owners: owners, SkipFIFOs: true}
			if err := savefile.Unpack(dir, blobs.Feature.Of(a.Host).Fetch(ctx, a, m.Manifest), options); err != nil {
				return err
			}
			return root.Chmod(savefile.WorkDir, 0o755) // whatever the umask
		},
	}
	for _, part := range m.Manifest.Parts {
		shared.Objects = append(shared.Objects, part.Object)
	}
	layer, err := ShareInput(ctx, a, shared, wait)
	if err != nil {
		return err
	}
	a.Sandbox.Attachments = append(a.Sandbox.Attachments, sandbox.Attachment{Target: m.Target, Layers: []string{layer}, Dir: savefile.WorkDir})
	return nil
}

func (m *volumeMount) mountCopy(ctx context.Context) error {
	a := m.attempt
	resumed, err := m.openCopy(ctx)
	if err != nil {
		return err
	}
	keep := resumed
	a.Defer(func() { m.closeCopy(keep) })
	if !resumed {
		if err := m.fillCopy(ctx); err != nil {
			return err
		}
	}
	unsaved := resumed && m.Volume.Dirty
	if !unsaved {
		m.baseline = m.files.Baseline()
	}
	m.stored = map[string]bool{}
	for _, part := range m.Manifest.Parts {
		m.stored[part.Digest] = true
	}
	if packer, known := m.service.packers.Get(m.Volume.Ref()); known {
		m.files.Inherit(packer, m.stored)
	}
	if m.Mode == fsm.VolumeReadWrite {
		keep = true // even after an error, whose outcome is unknown
		m.failed = unsaved
		m.notice, err = recordVolumeOpen.Call(ctx, a, fsm.OpenVolume{Ref: m.Volume.Ref(), Copy: m.files.ID(), From: m.Volume.Blob})
		if err != nil {
			return blobs.TransferFailure(err)
		}
	}
	a.Defer(m.guardDisk())
	overlay := m.files.Overlay()
	a.Sandbox.Attachments = append(a.Sandbox.Attachments, sandbox.Attachment{Target: m.Target, Layers: overlay.Layers, Volume: overlay.Volume, Dir: savefile.WorkDir})
	return nil
}

// volumeCopyToResume returns the working copy that a writer on a node continues with, or "".
func volumeCopyToResume(v fsm.Volume, node fsm.NodeID, onGVisor bool) string {
	if v.Copy.Node != node || v.OnGVisor != onGVisor {
		return ""
	}
	return v.Copy.ID
}

// openCopy sets m.files to the volume's working copy if it may and can, and else to an empty one.
func (m *volumeMount) openCopy(ctx context.Context) (resumed bool, err error) {
	s := m.service
	options := copystore.Options{SizeBytes: m.Volume.DiskBytes(), Check: !m.Volume.Dirty}
	if m.Mode == fsm.VolumeReadWrite {
		id := volumeCopyToResume(m.Volume, fsm.NodeID(s.host.NodeID), hasUsers(m.attempt.Spec))
		s.interruptRead(id)
		m.files, err = s.copies.Open(ctx, id, options)
		if isDamaged(err) {
			s.host.Log.Warn("a volume's working copy is damaged, so its writer starts from the latest version", "volume", m.Volume.Key(), "error", err)
		} else if !errors.Is(err, copystore.ErrNotFound) {
			return true, err
		}
	}
	m.files, err = s.copies.Create(ctx, options)
	return false, err
}

// fillCopy puts the version into a new copy, within the namespace's share of the disk.
func (m *volumeMount) fillCopy(ctx context.Context) error {
	v := m.Volume
	admit := m.service.admitInput(v.Namespace)
	if err := cmp.Or(m.files.SetNamespace(v.Namespace), admit(minGrowthBytes, 0)); err != nil {
		return err
	}
	if v.Blob == "" {
		dir, err := m.files.OpenWorkDir()
		if err != nil {
			return err
		}
		defer dir.Close()
		return cmp.Or(dir.Chmod(".", 0o755), m.files.Sync())
	}
	source := volumeSourceName(v)
	open := func() (copystore.Content, error) {
		return contentOf(ctx, m.attempt, m.Manifest, source), admit(m.Manifest.Size, 0)
	}
	return m.files.Restore(ctx, copystore.Save{Namespace: v.Namespace, Digest: v.Blob, Size: m.Manifest.Size, Reader: source, Owners: hasUsers(m.attempt.Spec), Open: open})
}

// volumeSourceName tells a volume from a later one of its name, and from workspaces.
func volumeSourceName(v fsm.Volume) string { return fmt.Sprintf("volume %s@%d", v.Key(), v.CreatedAt) }

func (m *volumeMount) closeCopy(keep bool) {
	if !keep {
		m.files.Discard()
		return
	}
	if m.clean {
		m.files.MarkSaved()
	}
	m.files.Close()
}

// checkImage returns an error unless every volume has the files on which the memory image was made.
func (mounts volumeMounts) checkImage() error {
	for _, m := range mounts {
		if version, had := m.Image.Version(m.Volume.Ref()); !had || version.Blob != m.saved || m.failed {
			return fmt.Errorf("volume %s has changed since they were saved", m.Name)
		}
	}
	return nil
}

// anyFailed reports whether a volume has files that its last save lacks.
func (mounts volumeMounts) anyFailed() bool {
	return slices.ContainsFunc(mounts, func(m *volumeMount) bool { return m.failed })
}

// versions returns what the last save has captured, or nil without volumes.
func (mounts volumeMounts) versions() *[]fsm.VolumeVersion {
	if len(mounts) == 0 {
		return nil
	}
	var versions []fsm.VolumeVersion
	for _, m := range mounts {
		versions = append(versions, fsm.VolumeVersion{Ref: m.Volume.Ref(), Blob: m.saved, Edition: m.Volume.Edition})
	}
	return &versions
}

// volumeGuardInterval is how often a writable volume's use of the node's disk is measured.
const volumeGuardInterval = 100 * time.Millisecond

// guardDisk counts a copy against its namespace's share of the disk. While that or the
// disk is used up, the copy takes no more data.
func (m *volumeMount) guardDisk() (stop func()) {
	m.service.volumeCopies.Store(m, true)
	filled := m.limitGrowth(false)
	ctx, cancel := context.WithCancel(context.Background())
	var guarding sync.WaitGroup
	guarding.Go(func() {
		for tick := time.Tick(volumeGuardInterval); ; {
			select {
			case <-tick:
				filled = m.limitGrowth(filled)
			case <-ctx.Done():
				return
			}
		}
	})
	return func() {
		cancel()
		guarding.Wait()
		m.service.volumeCopies.Delete(m)
	}
}

// limitGrowth fills or unfills the copy, and returns whether it is filled.
func (m *volumeMount) limitGrowth(filled bool) bool {
	s := m.service
	used := m.files.UsedBytes()
	growth := used - m.usedBytes.Load()
	if !filled && growth >= 0 && growth < minGrowthBytes {
		return false
	}
	m.usedBytes.Store(used)
	unwritten := max(0, used-m.files.AllocatedBytes())
	shortage := s.admitInput(m.Volume.Namespace)(minGrowthBytes, unwritten)
	if shortage == nil {
		shortage = s.host.Disk.EnsureMargin(unwritten + minGrowthBytes)
	}
	if shortage == nil {
		m.files.Unfill()
		return false
	}
	m.shortage.Store(&shortage)
	return filled || m.files.Fill() == nil // after an error, more growth brings another try
}

// countVolumes adds the open copies of volumes, and their base layers unless those are counted.
func (s *Service) countVolumes(held share.Holdings, counted map[string]bool) {
	for key := range s.volumeCopies.Range {
		m := key.(*volumeMount)
		held[m.Volume.Namespace] += m.usedBytes.Load()
		if layer, bytes := m.files.BaseLayer(); !counted[layer] {
			counted[layer] = true
			held[m.Volume.Namespace] += bytes
		}
	}
}
