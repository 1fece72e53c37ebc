package volumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/storage/workcopy/copystore"
	"holdfast/node/internal/storage/workcopy/savefile"
	"holdfast/sandbox"
)

// volumeMount is one volume of one attempt. Its saves must not overlap.
type volumeMount struct {
	fsm.VolumeMount
	volumeOrigin
	workcopy.Saver // a reader has only Attempt and Saved
	service        *Service
	notice         string // for the task's result

	baseline  copystore.Baseline // until the files may differ from the version that was mounted
	published string             // what the state last got of a cache
	clean     bool               // the final save is recorded
	usedBytes atomic.Int64
	shortage  atomic.Pointer[error] // why the node has refused it more space
}

// Mounts are all volumes of an attempt.
type Mounts []*volumeMount

// Mount puts an attempt's volumes into its sandbox's spec, until the attempt ends.
// With memory, they are the versions of the workspace's memory image as far as possible.
func Mount(ctx context.Context, a *attempt.Attempt, memory bool) (mounts Mounts, err error) {
	for i, mount := range a.Spec.Shape.Volumes {
		m := &volumeMount{VolumeMount: mount, Saver: workcopy.Saver{Attempt: a}, service: Feature.Of(a.Host)}
		if m.volumeOrigin, err = findVolume.Call(ctx, a, volumeQuery{Mount: uint(i), Memory: memory}); err != nil {
			return nil, err
		}
		m.Saved = m.Volume.Blob
		m.published = m.Volume.Blob
		m.notice = Notice(m.Volume)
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
	case ctx.Err() != nil, blobs.Temporary(err), errors.Is(err, copystore.ErrBusy), m.Attempt.Key.Attempt < workcopy.SpaceTries:
		return err
	case m.Attempt.Spec.Shape.Preemptible: // preemptions may have used up those tries; the bound on lost attempts remains
		return err
	}
	return &worker.SpecError{Err: err}
}

// mountLayer waits for disk space only if told to: attempts that hold layers could wait for each other.
func (m *volumeMount) mountLayer(ctx context.Context, wait bool) error {
	a := m.Attempt
	layers, err := m.service.copies.ShareSave(ctx, a, m.version(), m.Manifest, wait)
	if err != nil {
		return err
	}
	a.Sandbox.Attachments = append(a.Sandbox.Attachments, sandbox.Attachment{Target: m.Target, Layers: layers, Dir: savefile.WorkDir})
	return nil
}

func (m *volumeMount) mountCopy(ctx context.Context) error {
	a := m.Attempt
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
		m.baseline = m.Files.Baseline()
	}
	m.Unheld = m.Mode == fsm.VolumeCache
	m.Stored = map[string]bool{}
	for _, part := range m.Manifest.Parts {
		m.Stored[part.Digest] = true
	}
	if packer, known := m.service.packers.Get(m.Volume.Ref()); known {
		m.Files.Inherit(packer, m.Stored)
	}
	if m.Mode == fsm.VolumeReadWrite {
		keep = true // even after an error, whose outcome is unknown
		m.Failed = unsaved
		m.ReportFailure = m.reportFailure
		m.notice, err = recordVolumeOpen.Call(ctx, a, fsm.OpenVolume{Ref: m.Volume.Ref(), Copy: m.Files.ID(), From: m.Volume.Blob})
		if err != nil {
			return blobs.TransferFailure(err)
		}
	}
	a.Defer(m.guardDisk())
	overlay := m.Files.Overlay()
	a.Sandbox.Attachments = append(a.Sandbox.Attachments, sandbox.Attachment{Target: m.Target, Layers: overlay.Layers, Volume: overlay.Volume, Dir: savefile.WorkDir})
	return nil
}

// CopyToResume returns the working copy that a writer on a node continues with, or "".
func CopyToResume(v fsm.Volume, node fsm.NodeID, onGVisor bool) string {
	if v.Copy.Node != node || v.OnGVisor != onGVisor {
		return ""
	}
	return v.Copy.ID
}

// openCopy sets m.Files to the volume's working copy if it may and can, and else to an empty one.
func (m *volumeMount) openCopy(ctx context.Context) (resumed bool, err error) {
	s := m.service
	options := copystore.Options{SizeBytes: m.Volume.DiskBytes(), Check: !m.Volume.Dirty}
	if m.Mode == fsm.VolumeReadWrite {
		id := CopyToResume(m.Volume, fsm.NodeID(s.host.NodeID), workcopy.HasUsers(m.Attempt.Spec))
		m.Files, err = s.awaitCopy(ctx, id, options)
		if workcopy.IsDamaged(err) {
			s.host.Log.Warn("a volume's working copy is damaged, so its writer starts from the latest version", "volume", m.Volume.Key(), "error", err)
		} else if !errors.Is(err, copystore.ErrNotFound) {
			return true, err
		}
	}
	m.Files, err = s.copies.Store.Create(ctx, options)
	return false, err
}

// busyCopyTimeout outlasts the usual grace of a writer that was cancelled.
const busyCopyTimeout = 30 * time.Second

// awaitCopy opens a working copy once its last writer, which may still be stopping, has closed it.
func (s *Service) awaitCopy(ctx context.Context, id string, options copystore.Options) (*copystore.Copy, error) {
	wait, cancel := context.WithTimeout(ctx, busyCopyTimeout)
	defer cancel()
	var files *copystore.Copy
	var openErr error
	// Its result adds nothing: after the timeout, openErr is ErrBusy.
	_ = poll.Pace{Min: 20 * time.Millisecond}.Until(wait, func() error {
		files, openErr = s.copies.Open(ctx, id, options)
		if errors.Is(openErr, copystore.ErrBusy) {
			return openErr
		}
		return nil
	})
	return files, openErr
}

// fillCopy puts the version into a new copy, within the namespace's share of the disk.
func (m *volumeMount) fillCopy(ctx context.Context) error {
	v := m.Volume
	admit := m.service.copies.Admission(v.Namespace)
	if err := cmp.Or(m.Files.SetNamespace(v.Namespace), admit(workcopy.MinGrowthBytes, 0)); err != nil {
		return err
	}
	if v.Blob == "" {
		dir, err := m.Files.OpenWorkDir()
		if err != nil {
			return err
		}
		defer dir.Close()
		return cmp.Or(dir.Chmod(".", 0o755), m.Files.Sync())
	}
	version := m.version()
	version.Open = func() (copystore.Content, error) {
		return workcopy.ContentOf(ctx, m.Attempt, m.Manifest, version.Reader), admit(m.Manifest.Size, 0)
	}
	return m.Files.Restore(ctx, version)
}

func (m *volumeMount) version() copystore.Save {
	v := m.Volume
	return copystore.Save{
		Namespace: v.Namespace, Digest: v.Blob, Size: m.Manifest.Size, Versions: v.Blobs(),
		Reader: workcopy.VolumeSourceName(v), Owners: workcopy.HasUsers(m.Attempt.Spec),
	}
}

func (m *volumeMount) closeCopy(keep bool) {
	if !keep {
		m.Files.Discard()
		return
	}
	if m.clean {
		m.Files.MarkSaved()
	}
	m.Files.Close()
}

// CheckImage returns an error unless every volume has the files on which the memory image was made.
func (mounts Mounts) CheckImage() error {
	for _, m := range mounts {
		if version, had := m.Image.Version(m.Volume.Ref()); !had || version.Blob != m.Saved || m.incomplete() {
			return fmt.Errorf("volume %s has changed since they were saved", m.Name)
		}
	}
	return nil
}

func (m *volumeMount) incomplete() bool { return m.Failed || m.Omitted.Message != "" }

// AnyFailed reports whether a volume has files that its last save lacks.
func (mounts Mounts) AnyFailed() bool {
	return slices.ContainsFunc(mounts, func(m *volumeMount) bool { return m.incomplete() })
}

// Versions returns what the last save has captured, or nil without volumes.
func (mounts Mounts) Versions() *[]fsm.VolumeVersion {
	if len(mounts) == 0 {
		return nil
	}
	var versions []fsm.VolumeVersion
	for _, m := range mounts {
		versions = append(versions, fsm.VolumeVersion{Ref: m.Volume.Ref(), Blob: m.Saved, Edition: m.Volume.Edition})
	}
	return &versions
}

// volumeGuardInterval is how often a writable volume's use of the node's disk is measured.
const volumeGuardInterval = 100 * time.Millisecond

// guardDisk counts a copy against its namespace's share of the disk. While that or the
// disk is used up, the copy takes no more data.
func (m *volumeMount) guardDisk() (stop func()) {
	m.service.writable.Store(m, true)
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
		m.service.writable.Delete(m)
	}
}

// limitGrowth fills or unfills the copy, and returns whether it is filled.
func (m *volumeMount) limitGrowth(filled bool) bool {
	s := m.service
	used := m.Files.UsedBytes()
	growth := used - m.usedBytes.Load()
	if !filled && growth >= 0 && growth < workcopy.MinGrowthBytes {
		return false
	}
	m.usedBytes.Store(used)
	unwritten := max(0, used-m.Files.AllocatedBytes())
	shortage := s.copies.Admission(m.Volume.Namespace)(workcopy.MinGrowthBytes, unwritten)
	if shortage == nil {
		shortage = s.host.Disk.EnsureMargin(unwritten + workcopy.MinGrowthBytes)
	}
	if shortage == nil {
		m.Files.Unfill()
		return false
	}
	m.shortage.Store(&shortage)
	return filled || m.Files.Fill() == nil // after an error, more growth brings another try
}
