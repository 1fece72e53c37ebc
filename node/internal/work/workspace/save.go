package workspace

import (
	"context"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/volumes"
	"holdfast/node/internal/storage/workcopy"
)

var recordSave = attempt.DefineMethod("workspace.record", func(ctx context.Context, h *feature.Host, task *attempt.Task, save fsm.RecordWorkspaceSave) (struct{}, error) {
	save.By = attemptOf(task)
	before, _ := h.State.Workspace(save.By.Key)
	if save.Blob == "" && save.Error == before.State.SaveError {
		return struct{}{}, nil
	}
	_, err := h.Propose(ctx, task.Owner, fsm.CmdRecordWorkspaceSave, save)
	if workcopy.IsConflict(err) {
		return struct{}{}, rpc.Errorf(rpc.CodeForbidden, "%s", err)
	}
	if err == nil && save.Error != "" && before.State.SaveError == "" {
		emit(h, "workspace.save_failed", client.SeverityWarning, before.Workspace, save.Error)
	}
	return struct{}{}, blobs.AttemptError(err)
})

// saveState is what one save of an attempt leaves for the next.
type saveState struct {
	saver         workcopy.Saver
	volumeErr     error     // why the last save has not published a volume
	publishedAt   time.Time // the start of the last save that published all volumes
	reportUse     bool      // the state has yet to hear of a use since the rollback or loss of processes
	imageRecorded bool      // the state has an image that the sandbox has run on from

	lastCheckpoint *checkpoint // of the ending
	crash          string      // why a sandbox that could have kept its processes has none
}

// saveKind says who wants a save.
type saveKind uint8

const (
	saveRequested saveKind = iota
	saveAutomatic
	saveFinal // the sandbox has ended
)

// save stores the files if they may have changed, and says what it had to leave out.
func (in *instance) save(ctx context.Context, kind saveKind) (omitted workcopy.Omission, err error) {
	in.saving.Lock()
	defer in.saving.Unlock()
	if kind == saveFinal {
		return in.saveLocked(ctx, kind, in.lastCheckpoint)
	}
	return in.saveLocked(ctx, kind, nil)
}

// saveLocked requires in.saving. memory is nil, or the checkpoint since which the sandbox has not run.
func (in *instance) saveLocked(ctx context.Context, kind saveKind, memory *checkpoint) (omitted workcopy.Omission, err error) {
	if in.files == nil {
		return in.saveWhole(ctx)
	}
	changed, used := in.beginSave(time.Now())
	stake := in.stakeBeforeSave(kind, memory != nil)
	var mounts volumes.Outcome
	var publishing sync.WaitGroup
	if changed || kind != saveAutomatic {
		publishing.Go(func() { mounts = in.saveVolumes(ctx, kind, memory) })
	}
	// Freezing a disk is mostly waiting for the kernel, so both freeze at once if a user waits too.
	overlap := kind == saveRequested && in.files.OnDisk()
	if !overlap {
		publishing.Wait()
	}
	if kind == saveFinal && in.worthRetrying(ctx, in.volumeErr) {
		in.endSave(0, false, in.volumeErr)
		return workcopy.Omission{}, in.volumeErr
	}
	before, outsideDocker := in.saver.Saved, in.saver.OutsideDocker
	frozen, err := in.saver.Save(ctx, workcopy.Save{
		Sandbox: in.sandbox,
		Changed: changed,
		Always:  kind != saveAutomatic || in.imageRecorded || used && in.reportUse,
		Record: func(digest, omitted string) error {
			publishing.Wait()
			return in.record(ctx, fsm.RecordWorkspaceSave{Blob: digest, Error: omitted, Automatic: kind != saveRequested, Final: kind == saveFinal, Used: used}, memory)
		},
	})
	publishing.Wait()
	worked := before != "" && before != in.saver.Saved
	if in.Spec.Docker && outsideDocker == in.saver.OutsideDocker { // the daemon records every health check
		worked = false
	}
	in.endSave(frozen+mounts.Frozen, worked, err)
	if err != nil {
		return workcopy.Omission{}, err
	}
	in.reportUse = in.reportUse && !used
	if complete := in.saver.Omitted.Message == "" && mounts.Err == nil && in.volumeErr == nil; complete {
		in.claimRecoverable(ctx, stake)
	}
	if kind != saveFinal && memory == nil {
		in.claimNoProcesses(ctx)
	}
	if kind == saveFinal { // the leader publishes what is left
		return in.saver.Omitted, nil
	}
	return in.saver.Omitted, mounts.Err
}

// record tells the state of a save, and first stores its checkpoint if it has one.
func (in *instance) record(ctx context.Context, record fsm.RecordWorkspaceSave, memory *checkpoint) error {
	if record.Final {
		record.MemoryError = workcopy.SaveError(in.crash)
	}
	if memory != nil {
		if err := in.addMemory(ctx, memory, &record); err != nil {
			return err
		}
	}
	if _, err := recordSave.Call(ctx, in.Attempt, record); err != nil {
		return blobs.TransferFailure(err)
	}
	in.imageRecorded = record.Memory != "" && !record.Final
	return nil
}

// beginSave reports whether the files may differ from the last save, and whether the
// workspace has been used. Changes from now on belong to the next save.
func (in *instance) beginSave(now time.Time) (changed, used bool) {
	in.observe(now)
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	changed = in.schedule.Begin(now)
	return changed || in.writers > 0 || in.saver.Saved == "", in.used
}

func (in *instance) endSave(frozen time.Duration, changed bool, err error) {
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	in.schedule.End(time.Now(), frozen, err)
	if changed && in.awake {
		in.usedAt = time.Now() // a process that keeps changing files is at work
	}
}

func (in *instance) reportFailedSave(ctx context.Context, why string) error {
	_, err := recordSave.Call(ctx, in.Attempt, fsm.RecordWorkspaceSave{Error: why})
	return err
}
