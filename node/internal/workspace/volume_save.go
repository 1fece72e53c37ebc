package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/node/internal/workspace/lifecycle"
	"holdfast/node/internal/workspace/savefile"
	"holdfast/node/worker"
	"holdfast/sandbox"
)

// This file publishes what attempts write to their volumes. A workspace does so with each of
// its own saves, and any other task through a volumeTask.

const (
	// rememberedVolumes is for how many volumes a node remembers what it has captured.
	rememberedVolumes = 32
	// exitUnpublished is the exit code of a task that has succeeded but for its volume, as for its outputs.
	exitUnpublished = 125
)

// volumeSave describes one save of an attempt's volumes.
type volumeSave struct {
	sandbox sandbox.Instance
	final   bool // the sandbox has ended
	caches  bool // they are published too
}

// volumeOutcome is what became of a volumeSave.
type volumeOutcome struct {
	changed  bool
	frozen   time.Duration
	err      error // of the first writer that has failed
	cacheErr error // likewise
}

func (mounts volumeMounts) save(ctx context.Context, how volumeSave) (out volumeOutcome) {
	for _, m := range mounts {
		before := m.saved
		switch {
		case m.Mode == fsm.VolumeReadWrite && !m.clean:
			if err := m.saveWriter(ctx, how, &out.frozen); err != nil && out.err == nil {
				out.err = fmt.Errorf("volume %s was not published, and its changes stay on the node: %w", m.Name, err)
			}
		case m.Mode == fsm.VolumeCache && how.caches:
			if err := m.saveCache(ctx, how, &out.frozen); err != nil && out.cacheErr == nil {
				out.cacheErr = fmt.Errorf("the cache %s was not published: %w", m.Name, err)
			}
		}
		out.changed = out.changed || m.saved != before
	}
	return out
}

func (m *volumeMount) saveWriter(ctx context.Context, how volumeSave, frozen *time.Duration) error {
	omitted, err := m.capture(ctx, how.sandbox, frozen)
	news := m.saved != m.recorded || m.failed || omitted != "" || how.final
	if err == nil && news {
		_, err = recordVolumeSave.Call(ctx, m.attempt, fsm.SaveVolume{Ref: m.Volume.Ref(), Blob: m.saved, Error: saveError(omitted), Final: how.final})
		err = blobs.TransferFailure(err)
	}
	m.failed = err != nil || omitted != ""
	if err != nil {
		m.reportFailure(ctx, err)
		return err
	}
	m.recorded = m.saved
	if omitted != "" {
		return errors.New(omitted)
	}
	m.clean = how.final
	return nil
}

func (m *volumeMount) reportFailure(ctx context.Context, failure error) {
	m.files.Forget() // nothing holds the chunks
	if errors.Is(ctx.Err(), context.Canceled) || superseded(failure) {
		return
	}
	m.service.host.Log.Warn("a volume could not be saved", "volume", m.Volume.Key(), "error", failure)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	_, _ = recordVolumeSave.Call(ctx, m.attempt, fsm.SaveVolume{Ref: m.Volume.Ref(), Error: saveError(failure.Error())}) // the next failure tries again
}

func (m *volumeMount) saveCache(ctx context.Context, how volumeSave, frozen *time.Duration) error {
	omitted, err := m.capture(ctx, how.sandbox, frozen)
	m.files.Forget() // another task may replace this version at any time
	m.failed = err != nil || omitted != ""
	switch {
	case omitted != "":
		return errors.New(omitted)
	case err != nil || m.saved == m.recorded:
		return err
	}
	if _, err := publishCache.Call(ctx, m.attempt, fsm.VolumeVersion{Ref: m.Volume.Ref(), Blob: m.saved}); err != nil {
		return blobs.TransferFailure(err)
	}
	m.recorded = m.saved
	return nil
}

// capture stores the files and sets m.saved. It says what it had to leave out.
func (m *volumeMount) capture(ctx context.Context, sb sandbox.Instance, frozen *time.Duration) (omitted string, err error) {
	if m.files.Untouched(m.baseline) {
		return "", nil
	}
	m.baseline = nil
	stored := m.stored
	known := ""
	if m.Mode == fsm.VolumeReadWrite { // a cache's are pinned, but these go with the next version
		m.stored = nil
		known = m.recorded
	}
	var result savefile.Result
	digest, err := m.service.upload(ctx, m.attempt, savefile.Format4, known, func(put putChunk) (_ []blob.Chunk, err error) {
		putNew := func(c blob.Chunk, data []byte) error {
			if stored[c.Digest] {
				return nil
			}
			return put(c, data)
		}
		result, err = m.files.Capture(ctx, copystore.CaptureOptions{Sandbox: sb, Format: savefile.Format4, Put: putNew})
		return result.Chunks, err
	})
	*frozen += result.Frozen
	if err != nil {
		return "", err
	}
	m.saved = digest
	m.service.packers.Add(m.Volume.Ref(), m.files.Packer())
	return incomplete(&result.Skipped, false).Message, nil
}

// saveVolumes is one part of a workspace's save. It requires in.saving.
func (in *instance) saveVolumes(ctx context.Context, kind saveKind, memory *checkpoint) volumeOutcome {
	in.service.mu.Lock()
	planned := in.life.Ending.Cause != lifecycle.Unplanned
	in.service.mu.Unlock()
	final := kind == saveFinal
	out := in.volumes.save(ctx, volumeSave{sandbox: in.sandbox, final: final, caches: memory != nil || kind == saveRequested || final && planned})
	in.volumeErr = cmp.Or(out.err, out.cacheErr)
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	if out.err != nil {
		in.unsavedSince = cmp.Or(in.unsavedSince, time.Now())
	}
	if out.changed && in.awake {
		in.usedAt = time.Now()
	}
	return out
}

// onlyVolumes is the Path of an OpSave that leaves out the workspace's own files.
const onlyVolumes = "volumes"

// FlushVolume publishes a volume now, if its writer is a running workspace of an owner.
func (s *Service) FlushVolume(ctx context.Context, v fsm.Volume, owner string) error {
	w, _ := s.host.State.Workspace(v.Namespace + "/" + v.Holder.Workspace)
	if w.Owner != owner || w.Phase() != fsm.PhaseRunning {
		return nil
	}
	if err := s.request(ctx, w.Run, sessions.Request{Op: sessions.OpSave, Path: onlyVolumes}); err != nil {
		return err
	}
	return s.host.Barrier(ctx) // another server may have recorded it
}

func (in *instance) flushVolumes(ctx context.Context) error {
	in.saving.Lock()
	defer in.saving.Unlock()
	if in.ctx.Err() != nil { // the final save publishes them
		return nil
	}
	return in.saveVolumes(ctx, saveAutomatic, nil).err
}

// volumeNotice says why the last save has not published a volume, or is empty.
func (in *instance) volumeNotice() string {
	in.saving.Lock()
	defer in.saving.Unlock()
	if in.volumeErr == nil {
		return ""
	}
	return in.volumeErr.Error()
}

// volumeTask saves the volumes of a task that is no workspace.
type volumeTask struct {
	*attempt.Attempt
	mounts     volumeMounts
	stop       context.CancelFunc
	autosaving sync.WaitGroup
}

// VolumeHook gives a task its volumes. Hook does that for a workspace.
func VolumeHook(ctx context.Context, a *attempt.Attempt) error {
	if len(a.Spec.Shape.Volumes) == 0 || a.Spec.Workspace != "" {
		return nil
	}
	mounts, err := Feature.Of(a.Host).mountVolumes(ctx, a, false)
	if err != nil {
		return err
	}
	t := &volumeTask{Attempt: a, mounts: mounts}
	a.OnStart(t.started)
	a.OnFinish(t.finish)
	return nil
}

func (t *volumeTask) started(sb sandbox.Instance) {
	ctx, cancel := context.WithCancel(context.Background())
	t.stop = cancel
	t.autosaving.Go(func() {
		for pause := saveDelay; ; {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return
			}
			began := time.Now()
			out := t.save(ctx, volumeSave{sandbox: sb}) // it reports its own failure
			pause = time.Until(nextSaveAt(max(saveDelay, 2*time.Since(began)), out.frozen))
		}
	})
}

func (t *volumeTask) save(ctx context.Context, how volumeSave) volumeOutcome {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	return t.mounts.save(ctx, how)
}

// finish withholds success unless every writer's changes are published.
func (t *volumeTask) finish(ctx context.Context, exit *worker.Exit) {
	t.StopTimeout()
	t.stop()
	t.autosaving.Wait()
	succeeded := exit.Reason == fsm.EndExit && exit.Code == 0
	out := t.save(ctx, volumeSave{final: true})
	for blobs.Temporary(out.err) && !superseded(out.err) && ctx.Err() == nil && t.MayRetry() { // each try has its own pauses
		out = t.save(ctx, volumeSave{final: true})
	}
	if succeeded && out.err == nil {
		out = t.save(ctx, volumeSave{final: true, caches: true})
	}
	if succeeded && out.err != nil {
		exit.Code = exitUnpublished
	}
	if err := cmp.Or(out.err, out.cacheErr); err != nil {
		exit.Message = JoinNotices(exit.Message, err.Error())
	}
	for _, m := range t.mounts {
		exit.Message = JoinNotices(exit.Message, m.notice)
		if !succeeded {
			exit.Message = JoinNotices(exit.Message, m.spaceNotice())
		}
	}
}

// spaceNotice explains the failure of a command that could not write to the volume.
func (m *volumeMount) spaceNotice() string {
	if m.files == nil {
		return ""
	}
	if shortage := m.shortage.Load(); shortage != nil {
		return fmt.Sprintf("volume %s took no more data: %v", m.Name, *shortage)
	}
	if _, full := m.files.Overlay().Volume.Used(); full {
		return fmt.Sprintf("volume %s is full: delete files, or run holdfast volume update %[1]s --size SIZE", m.Name)
	}
	return ""
}
