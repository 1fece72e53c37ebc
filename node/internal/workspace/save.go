package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/share"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/node/internal/workspace/savefile"
	"holdfast/node/rpc"
)

const (
	saveTimeout = 15 * time.Minute

	// saveDelay is how long a change waits for others before it is saved.
	saveDelay = 10 * time.Second
	// maxSavePause bounds the pause after a slow save, which is twice as long as that took.
	maxSavePause = 5 * time.Minute
	// frozenShare spaces automatic saves so that writers wait for one part in this many.
	frozenShare = 12

	chunksPerSave = 3 // in flight
	chunksPerNode = 8
	savesPerNode  = 16 // each holds its chunks in memory
)

var recordSave = attempt.DefineMethod("workspace.record", func(ctx context.Context, h *feature.Host, task *attempt.Task, save fsm.RecordWorkspaceSave) (struct{}, error) {
	save.By = attemptOf(task)
	before, _ := h.State.Workspace(save.By.Key)
	if save.Blob == "" && save.Error == before.State.SaveError {
		return struct{}{}, nil
	}
	_, err := h.Propose(ctx, task.Owner, fsm.CmdRecordWorkspaceSave, save)
	if isConflict(err) {
		return struct{}{}, rpc.Errorf(rpc.CodeForbidden, "%s", err)
	}
	if err == nil && save.Error != "" && before.State.SaveError == "" {
		emit(h, "workspace.save_failed", client.SeverityWarning, before.Workspace, save.Error)
	}
	return struct{}{}, blobs.AttemptError(err)
})

// saveState is what one save of an attempt leaves for the next.
type saveState struct {
	saved         string   // the digest of the last save, if the files descend from it
	omitted       Omission // what the last save left out
	saveFailed    bool
	volumeErr     error // why the last save has not published a volume
	reportUse     bool  // the state has yet to hear of a use since the rollback or loss of processes
	imageRecorded bool  // the state has an image that the sandbox has run on from

	lastCheckpoint *checkpoint // of the ending
	crash          string      // why a sandbox that could have kept its processes has none
	exitedAt       time.Time
}

// unsaved is what decides when the next automatic save begins.
type unsaved struct {
	unsavedSince time.Time // the first possible change that no save has begun to read
	savingSince  time.Time // unsavedSince when the current save began
	saveAfter    time.Time // no automatic save begins earlier
	autosaving   bool
}

// saveKind says who wants a save.
type saveKind uint8

const (
	saveRequested saveKind = iota
	saveAutomatic
	saveFinal // the sandbox has ended
)

// save stores the files if they may have changed, and says what it had to leave out.
func (in *instance) save(ctx context.Context, kind saveKind) (omitted Omission, err error) {
	in.saving.Lock()
	defer in.saving.Unlock()
	if kind == saveFinal {
		return in.saveLocked(ctx, kind, in.lastCheckpoint)
	}
	return in.saveLocked(ctx, kind, nil)
}

// saveLocked requires in.saving. memory is nil, or the checkpoint since which the sandbox has not run.
func (in *instance) saveLocked(ctx context.Context, kind saveKind, memory *checkpoint) (omitted Omission, err error) {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	if in.files == nil {
		return in.saveWhole(ctx)
	}
	newFormat := in.updateFormat(ctx)
	began := time.Now()
	changed, used := in.beginSave(began)
	digest := in.saved
	omittedBefore := in.omitted
	var frozen time.Duration
	var volumes volumeOutcome
	var publishing sync.WaitGroup
	if changed || kind != saveAutomatic {
		publishing.Go(func() { volumes = in.saveVolumes(ctx, kind, memory) })
	}
	// Freezing a disk is mostly waiting for the kernel, so both freeze at once if a user waits too.
	overlap := kind == saveRequested && in.files.OnDisk()
	if !overlap {
		publishing.Wait()
	}
	if kind == saveFinal && in.worthRetrying(ctx, in.volumeErr) {
		err = in.volumeErr
	} else if changed || newFormat {
		digest, frozen, err = in.store(ctx)
	}
	publishing.Wait()
	frozen += volumes.frozen
	news := digest != in.saved || in.saveFailed || in.omitted != omittedBefore || used && in.reportUse
	freesImage := in.imageRecorded && in.atLevel(fsm.MemoryLevel)
	if err == nil && (news || freesImage || kind != saveAutomatic) {
		record := fsm.RecordWorkspaceSave{
			Blob: digest, Error: saveError(in.omitted.Message), Automatic: kind != saveRequested, Final: kind == saveFinal, Used: used,
		}
		err = in.record(ctx, record, memory)
	}
	if err != nil {
		in.failSave(ctx, began, frozen, err)
		return Omission{}, err
	}
	in.completeSave(began, frozen, digest)
	in.reportUse = in.reportUse && !used
	if kind == saveFinal { // the leader publishes what is left
		return in.omitted, nil
	}
	return in.omitted, volumes.err
}

// record tells the state of a save, and first stores its checkpoint if it has one.
func (in *instance) record(ctx context.Context, record fsm.RecordWorkspaceSave, memory *checkpoint) error {
	if record.Final {
		record.MemoryError = saveError(in.crash)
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
	changed = !in.unsavedSince.IsZero() || in.writers > 0 || in.saved == ""
	in.savingSince = in.unsavedSince
	in.unsavedSince = time.Time{}
	return changed, in.used
}

func (in *instance) completeSave(began time.Time, frozen time.Duration, digest string) {
	changed := digest != in.saved && in.saved != ""
	in.saved = digest
	in.saveFailed = false

	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	in.savingSince = time.Time{}
	in.saveAfter = nextSaveAt(2*time.Since(began), frozen)
	if changed && in.awake {
		in.usedAt = time.Now() // a process that keeps changing files is at work
	}
}

// nextSaveAt returns when the next automatic save may begin, after one that froze the files for a time.
func nextSaveAt(pause, frozen time.Duration) time.Time {
	return time.Now().Add(min(max(pause, frozenShare*frozen), maxSavePause))
}

// failSave keeps the changes unsaved, and tells the state why.
func (in *instance) failSave(ctx context.Context, began time.Time, frozen time.Duration, err error) {
	in.saveFailed = true
	in.files.Forget() // nothing holds the chunks

	s := in.service
	s.mu.Lock()
	in.unsavedSince = cmp.Or(in.savingSince, began)
	in.savingSince = time.Time{}
	in.saveAfter = nextSaveAt(saveDelay, frozen)
	s.mu.Unlock()

	if errors.Is(ctx.Err(), context.Canceled) || superseded(err) {
		return
	}
	report, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	_, refusal := recordSave.Call(report, in.Attempt, fsm.RecordWorkspaceSave{Error: saveError(err.Error())}) // the next failure tries again
	if !superseded(refusal) {
		s.host.Log.Warn("a workspace could not be saved", "task", in.Key.Task, "error", err)
	}
}

// superseded reports whether a server refused a call because the attempt is no longer
// the workspace's. The workspace was then deleted, or the leader saves its copy.
func superseded(err error) bool {
	refusal, ok := errors.AsType[*rpc.Error](err)
	return ok && refusal.Code == rpc.CodeForbidden
}

// saveError shortens a text to what the state accepts.
func saveError(text string) string { return strings.ToValidUTF8(fmt.Sprintf("%.250s", text), "?") }

// saveFormat returns the newest format that every node can read.
func saveFormat(h *feature.Host) savefile.Format {
	const format4Level = 4
	if h.State.RequireLevel(format4Level, "").Code == fsm.OK {
		return savefile.Format4
	}
	return savefile.Format3
}

// updateFormat reports whether a workspace that was opened below the level of the newest
// format has now switched to it. It requires in.saving.
func (in *instance) updateFormat(ctx context.Context) bool {
	if in.format == savefile.Format4 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	o, err := findOrigin.Call(ctx, in.Attempt, false)
	if err != nil || o.Format <= in.format { // the next save asks again
		return false
	}
	in.format = o.Format
	return true
}

// store puts what has changed into the blob store. It returns the digest of the whole
// save, and for how long the files were frozen.
func (in *instance) store(ctx context.Context) (digest string, frozen time.Duration, err error) {
	var result savefile.Result
	digest, err = in.service.upload(ctx, in.Attempt, in.format, in.saved, func(put putChunk) (_ []blob.Chunk, err error) {
		result, err = in.files.Capture(ctx, copystore.CaptureOptions{Sandbox: in.sandbox, Format: in.format, Put: put})
		return result.Chunks, err
	})
	if err == nil {
		in.omitted = incomplete(&result.Skipped, result.SkippedSystem)
	}
	return digest, result.Frozen, err
}

// putChunk stores a chunk, and owns the data.
type putChunk = func(blob.Chunk, []byte) error

// upload stores the chunks that pack puts, and makes a blob of those that it returns.
// known is a blob that exists, or "".
func (s *Service) upload(ctx context.Context, a *attempt.Attempt, format savefile.Format, known string, pack func(putChunk) ([]blob.Chunk, error)) (digest string, err error) {
	claim := share.Claim{Namespace: fsm.NamespaceName(a.Spec.Shape.Namespace)}
	release, err := s.saves.Take(ctx, claim, saveTimeout)
	if err != nil {
		return "", err
	}
	defer release()
	sending, sendCtx := errgroup.WithContext(ctx)
	sending.SetLimit(chunksPerSave)
	sent := 0
	unused := map[string]bool{} // chunks that were sent, and are in no save
	defer expireChunks(ctx, a, format, unused)
	put := func(c blob.Chunk, data []byte) error {
		sent++
		unused[c.Digest] = true
		ask := sent > chunksPerSave // a few chunks are an edit; many may be known from another save
		sending.Go(func() error {
			release, err := s.sending.Take(sendCtx, claim, saveTimeout)
			if err != nil {
				return err
			}
			defer release()
			defer s.transfers.Add(1)
			return blobs.TransferFailure(blobs.SaveChunk(sendCtx, a, c, data, ask))
		})
		return context.Cause(sendCtx)
	}
	chunks, err := pack(put)
	if err := cmp.Or(sending.Wait(), err); err != nil {
		return "", err
	}
	if digest, _ = blob.Sum(chunks); digest != known {
		digest, err = blobs.SaveList(ctx, a, chunks)
	}
	if err != nil {
		return "", blobs.TransferFailure(err)
	}
	for _, c := range chunks {
		delete(unused, c.Digest)
	}
	return digest, nil
}

// expireChunks keeps what a failed save has stored from taking the quota that the next one needs.
func expireChunks(ctx context.Context, a *attempt.Attempt, format savefile.Format, digests map[string]bool) {
	if len(digests) == 0 || format != savefile.Format4 { // that format shows that the servers are new enough
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_, _ = blobs.ExpireChunks.Call(ctx, a, slices.Collect(maps.Keys(digests))) // otherwise they expire like an unused upload
}
