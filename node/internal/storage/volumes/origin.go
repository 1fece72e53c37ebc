package volumes

import (
	"context"
	"errors"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workcopy"
)

// This file has what a node asks a server about an attempt's volumes.

type volumeQuery struct {
	Mount  uint `cbor:"1,keyasint,omitempty"` // an index of Shape.Volumes; the first chooses the versions of all
	Memory bool `cbor:"2,keyasint,omitempty"` // the workspace is about to restore its memory image
}

// volumeOrigin is what a mount starts from.
type volumeOrigin struct {
	Volume   fsm.Volume     `cbor:"1,keyasint"` // its Blob and Edition are those to mount
	Manifest blobs.Manifest `cbor:"2,keyasint"`
	Image    fsm.VolumePin  `cbor:"3,keyasint"` // the versions that the memory image needs
}

func writerOf(task *attempt.Task) fsm.VolumeWriter {
	return fsm.VolumeWriter{Task: task.ID, Attempt: task.Attempt}
}

var findVolume = attempt.DefineMethod("volume.origin", func(ctx context.Context, h *feature.Host, task *attempt.Task, q volumeQuery) (o volumeOrigin, err error) {
	if q.Mount >= uint(len(task.Shape.Volumes)) {
		return o, rpc.Errorf(rpc.CodeInvalid, "the task has no such volume")
	}
	pin := fsm.PinVolumes{By: writerOf(task)}
	if q.Memory {
		w, _ := h.State.Workspace(task.Namespace() + "/" + task.Spec.Workspace)
		pin.Memory = w.ResumableImage()
		o.Image, _ = fsm.MemoryVolumes.Get(h.State, task.Namespace()+"/"+pin.Memory)
	}
	if q.Mount == 0 && (q.Memory || !readsOnlyPinned(h.State, task)) {
		if err := flushFor(ctx, h, task, o.Image); err != nil {
			return o, err
		}
		if _, err := h.Propose(ctx, task.Owner, fsm.CmdPinVolumes, pin); err != nil {
			return o, blobs.AttemptError(err)
		}
	}
	mount := task.Shape.Volumes[q.Mount]
	v, r := fsm.FindVolume(h.State, task.Namespace(), mount.Name)
	if r.Code != fsm.OK {
		return o, blobs.AttemptError(r.Err())
	}
	if mount.Mode != fsm.VolumeReadWrite {
		version, pinned := fsm.PinnedVersion(h.State, task.TaskView, v.Ref())
		if !pinned {
			return o, errors.New("this server has yet to learn the version")
		}
		v.Blob = version.Blob
		v.Edition = version.Edition
	}
	o.Volume = v
	if v.Blob != "" {
		o.Manifest, err = blobs.Feature.Of(h).Manifest(ctx, v.Namespace, v.Blob)
	}
	return o, blobs.AttemptError(err)
}).Bulk(time.Minute)

// readsOnlyPinned is true for most tasks of an array, which then start without a command.
func readsOnlyPinned(state *fsm.State, task *attempt.Task) bool {
	for _, mount := range task.Shape.Volumes {
		v, _ := fsm.FindVolume(state, task.Namespace(), mount.Name)
		if _, pinned := fsm.PinnedVersion(state, task.TaskView, v.Ref()); !pinned || mount.Mode != fsm.VolumeReadOnly {
			return false
		}
	}
	return true
}

// recordVolumeOpen returns the notice of the volume's rollback, if it has one.
var recordVolumeOpen = attempt.DefineMethod("volume.open", func(ctx context.Context, h *feature.Host, task *attempt.Task, cmd fsm.OpenVolume) (string, error) {
	cmd.By = writerOf(task)
	r, err := h.Propose(ctx, task.Owner, fsm.CmdOpenVolume, cmd)
	if workcopy.IsConflict(err) { // the next attempt may succeed
		return "", rpc.Errorf(rpc.CodeForbidden, "%s", err)
	}
	if err != nil {
		return "", blobs.AttemptError(err)
	}
	v, _ := cmd.Ref.Find(h.State)
	if r.Count > 0 {
		warn(h, "rolled_back", v, volumeRollbackNotice(v))
	}
	return volumeRollbackNotice(v), nil
})

var recordVolumeSave = attempt.DefineMethod("volume.save", func(ctx context.Context, h *feature.Host, task *attempt.Task, cmd fsm.SaveVolume) (struct{}, error) {
	save := fsm.SaveVolume{Ref: cmd.Ref, By: writerOf(task), Blob: cmd.Blob, Error: cmd.Error, Final: cmd.Final}
	v, r := fsm.FindVolume(h.State, task.Namespace(), cmd.Ref.Name)
	if r.Code != fsm.OK {
		return struct{}{}, blobs.AttemptError(r.Err())
	}
	if err := workcopy.AdmitVersion(ctx, h, v, save.Blob); err != nil {
		return struct{}{}, blobs.AttemptError(err)
	}
	err := proposeVolumeSave(ctx, h, save)
	if workcopy.IsConflict(err) {
		workcopy.ExpireSave(ctx, h, task.Namespace(), save.Blob)
	}
	return struct{}{}, blobs.AttemptError(err)
}).WhileStopping()

func proposeVolumeSave(ctx context.Context, h *feature.Host, cmd fsm.SaveVolume) error {
	before, _ := cmd.Ref.Find(h.State)
	if cmd.Blob == "" && cmd.Error != "" && cmd.Error == before.SaveError {
		return nil
	}
	_, err := h.Propose(ctx, "node:"+h.NodeID, fsm.CmdSaveVolume, cmd)
	if err == nil && cmd.Error != "" && before.SaveError == "" {
		warn(h, "save_failed", before, cmd.Error)
	}
	return err
}

var publishCache = attempt.DefineMethod("volume.publish", func(ctx context.Context, h *feature.Host, task *attempt.Task, version fsm.VolumeVersion) (struct{}, error) {
	_, err := h.Propose(ctx, task.Owner, fsm.CmdPublishVolume, fsm.PublishVolume{Ref: version.Ref, Blob: version.Blob, By: writerOf(task)})
	imageMayNeedIt := task.Spec.Workspace != "" && task.Spec.Runtime != ""
	if workcopy.IsConflict(err) && !imageMayNeedIt {
		workcopy.ExpireSave(ctx, h, task.Namespace(), version.Blob)
	}
	return struct{}{}, blobs.AttemptError(err)
})

func warn(h *feature.Host, what string, v fsm.Volume, detail string) {
	workcopy.OfVolume(fsm.VolumeRecord{Volume: v}).Emit(h, what, client.SeverityWarning, detail)
}
