package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/storage/volumes"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/workspace/lifecycle"
)

// saveVolumes is one part of a workspace's save. It requires in.saving.
func (in *instance) saveVolumes(ctx context.Context, kind saveKind, memory *checkpoint) volumes.Outcome {
	in.service.mu.Lock()
	began := time.Now()
	planned := in.life.Ending.Cause != lifecycle.Unplanned
	in.service.mu.Unlock()
	final := kind == saveFinal
	out := in.volumes.Save(ctx, volumes.Save{Sandbox: in.sandbox, Final: final, Caches: memory != nil || kind == saveRequested || final && planned})
	in.volumeErr = cmp.Or(out.Err, out.CacheErr)
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	if out.Err != nil {
		in.schedule.Changed(time.Now())
	} else {
		in.publishedAt = began
	}
	if out.Changed && in.awake {
		in.usedAt = time.Now()
	}
	return out
}

// FlushVolume publishes a volume now, if its writer is a running workspace of an owner.
func (s *Service) FlushVolume(ctx context.Context, v fsm.Volume, owner string) error {
	w, _ := s.host.State.Workspace(v.Namespace + "/" + v.Holder.Workspace)
	if w.Owner != owner {
		return nil
	}
	return s.flushVolume(ctx, v, 0)
}

// flushVolume is a volumes.Flusher.
func (s *Service) flushVolume(ctx context.Context, v fsm.Volume, age time.Duration) error {
	w, _ := s.host.State.Workspace(v.Namespace + "/" + v.Holder.Workspace)
	if w.Phase() != fsm.PhaseRunning {
		return nil
	}
	if err := s.request(ctx, w.Run, sessions.Request{Op: sessions.OpSave, Path: sessions.OnlyVolumes, Age: age}); err != nil {
		return err
	}
	return s.host.Barrier(ctx) // another server may have recorded it
}

var errFinalSaveFollows = errors.New("the workspace is stopping, and then publishes its volumes: try again")

// flushVolumes publishes what had been written by a time. A save freezes the volumes, so many readers share one.
func (in *instance) flushVolumes(writtenBy time.Time) error {
	in.saving.Lock()
	defer in.saving.Unlock()
	if in.ctx.Err() != nil {
		return errFinalSaveFollows
	}
	in.observe(time.Now())
	in.service.mu.Lock()
	unchanged := !in.awake && in.publishedAt.After(in.changedAt)
	in.service.mu.Unlock()
	if unchanged || in.publishedAt.After(writtenBy) {
		return nil
	}
	return in.saveVolumes(in.ctx, saveAutomatic, nil).Err // a caller that gives up finds it done at its next try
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

func servesAsHome(mount fsm.VolumeMount) bool {
	return mount.Target == HomeDir && mount.Mode != fsm.VolumeReadOnly
}

func setsHome(spec *fsm.Spec) bool {
	return slices.ContainsFunc(spec.Env, func(entry string) bool { return strings.HasPrefix(entry, "HOME=") })
}

// HomeNotice warns of a volume that hides a workspace's home directory without replacing it, or is empty.
func HomeNotice(spec *fsm.Spec) string {
	for _, mount := range spec.Shape.Volumes {
		if blob.Within(HomeDir, mount.Target) && !servesAsHome(mount) && !spec.Writable && !setsHome(spec) {
			return fmt.Sprintf("volume %s hides %s, so files in ~ are not saved: mount it at %[2]s as rw, or set HOME", mount.Name, HomeDir)
		}
	}
	return ""
}
