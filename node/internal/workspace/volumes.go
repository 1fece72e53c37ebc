package workspace

import (
	"cmp"
	"context"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/volumes"
	"holdfast/node/internal/workspace/lifecycle"
)

// saveVolumes is one part of a workspace's save. It requires in.saving.
func (in *instance) saveVolumes(ctx context.Context, kind saveKind, memory *checkpoint) volumes.Outcome {
	in.service.mu.Lock()
	planned := in.life.Ending.Cause != lifecycle.Unplanned
	in.service.mu.Unlock()
	final := kind == saveFinal
	out := in.volumes.Save(ctx, volumes.Save{Sandbox: in.sandbox, Final: final, Caches: memory != nil || kind == saveRequested || final && planned})
	in.volumeErr = cmp.Or(out.Err, out.CacheErr)
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	if out.Err != nil {
		in.schedule.Changed(time.Now())
	}
	if out.Changed && in.awake {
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
	return in.saveVolumes(ctx, saveAutomatic, nil).Err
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
