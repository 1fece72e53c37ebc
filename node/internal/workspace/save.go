package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/workdir"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/node/internal/workspace/savefile"
)

const (
	saveTimeout = 15 * time.Minute

	// saveDelay is how long a change waits for others before it is saved.
	saveDelay = 10 * time.Second
	// maxSavePause bounds the pause after a slow save, which is twice as long as that took.
	maxSavePause = 5 * time.Minute
	// frozenShare spaces automatic saves so that writers wait for one part in this many.
	frozenShare = 25

	chunksPerSave = 3 // in flight
	chunksPerNode = 8
)

func init() {
	workdir.AddInputs(workdir.InputSource{
		Applies: func(spec *fsm.Spec) bool { return spec.Workspace != "" },
		Snapshot: func(h *feature.Host, task *attempt.Task) (string, bool) {
			w, _ := fsm.Workspaces.Get(h.State, attemptOf(task).Key)
			if w.Task != task.ID {
				return "", false
			}
			return w.Blob, w.SavedAttempt != 0
		},
	})
	blobs.Hold(func(view fsm.View, refs *blobs.Refs) {
		holdSpec := func(encoded []byte, inputs bool) {
			var spec fsm.Spec
			if fsm.Unmarshal(encoded, &spec) == nil {
				if !inputs {
					spec.Inputs = nil
				}
				refs.Spec(&spec)
			}
		}
		for w := range fsm.Workspaces.Scan(view, "", "") {
			refs.Blob(w.Namespace, w.Blob)
		}
		for w := range fsm.WorkspaceStates.Scan(view, "", "") {
			holdSpec(w.Spec, !w.InputsSaved)
		}
		for save := range fsm.WorkspaceSaves.Scan(view, "", "") {
			refs.Blob(save.Namespace, save.Blob)
			holdSpec(save.Spec, false)
		}
	})
}

// recordWholeSave serves workspaces that were started below fsm.WorkspaceLevel.
var recordWholeSave = attempt.DefineMethod("workspace.save", func(ctx context.Context, h *feature.Host, task *attempt.Task, digest string) (struct{}, error) {
	_, err := h.Propose(ctx, task.Owner, fsm.CmdSaveWorkspace, fsm.SaveWorkspace{
		Namespace: fsm.NamespaceName(task.Shape.Namespace), Name: task.Spec.Workspace, Task: task.ID, Attempt: task.Attempt, Blob: digest,
	})
	return struct{}{}, blobs.AttemptError(err)
})

var recordSave = attempt.DefineMethod("workspace.record", func(ctx context.Context, h *feature.Host, task *attempt.Task, save fsm.RecordWorkspaceSave) (struct{}, error) {
	save.By = attemptOf(task)
	w, _ := fsm.Workspaces.Get(h.State, save.By.Key)
	before, _ := fsm.WorkspaceStates.Get(h.State, save.By.Key)
	if save.Blob == "" && save.Error == before.SaveError {
		return struct{}{}, nil
	}
	_, err := h.Propose(ctx, task.Owner, fsm.CmdRecordWorkspaceSave, save)
	if err == nil && save.Error != "" && before.SaveError == "" {
		emit(h, "workspace.save_failed", client.SeverityWarning, w, save.Error)
	}
	return struct{}{}, blobs.AttemptError(err)
})

// saveKind says who wants a save.
type saveKind uint8

const (
	requested saveKind = iota
	automatic
	final // the sandbox has ended
)

// save stores the files if they may have changed, and says what it had to leave out.
func (in *instance) save(ctx context.Context, kind saveKind) (omitted string, err error) {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	in.saving.Lock()
	defer in.saving.Unlock()
	if in.files == nil {
		return in.saveWhole(ctx)
	}
	s, began := in.service, time.Now()
	in.observe(began)
	s.mu.Lock()
	changed, used := !in.unsavedSince.IsZero() || in.writers > 0 || in.saved == "", in.used
	in.savingSince, in.unsavedSince = in.unsavedSince, time.Time{}
	s.mu.Unlock()

	digest, reported := in.saved, in.omitted
	var frozen time.Duration
	if changed {
		digest, frozen, err = in.store(ctx)
	}
	if err == nil && (digest != in.saved || kind != automatic || in.failed || in.omitted != reported || used && in.reportUse) {
		_, err = recordSave.Call(ctx, in.Attempt, fsm.RecordWorkspaceSave{
			Blob: digest, Error: saveError(in.omitted), Automatic: kind != requested, Final: kind == final, Used: used,
		})
	}
	s.mu.Lock()
	in.saveAfter = time.Now().Add(min(max(2*time.Since(began), frozenShare*frozen), maxSavePause))
	if err != nil {
		in.unsavedSince = cmp.Or(in.savingSince, began)
		in.saveAfter = time.Now().Add(min(max(saveDelay, frozenShare*frozen), maxSavePause))
	} else if digest != in.saved && in.saved != "" && in.awake {
		in.usedAt = time.Now() // a process that keeps changing files is at work
	}
	in.savingSince = time.Time{}
	s.mu.Unlock()
	if in.failed = err != nil; err == nil {
		in.saved, in.reportUse = digest, in.reportUse && !used
		return in.omitted, nil
	}
	in.files.Forget() // nothing holds the chunks
	if !errors.Is(ctx.Err(), context.Canceled) {
		s.host.Log.Warn("a workspace could not be saved", "task", in.Key.Task, "error", err)
		report, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		_, _ = recordSave.Call(report, in.Attempt, fsm.RecordWorkspaceSave{Error: saveError(err.Error())}) // the next failure tries again
	}
	return "", err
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

// store puts what has changed into the blob store. It returns the digest of the whole
// save, and for how long the files were frozen.
func (in *instance) store(ctx context.Context) (digest string, frozen time.Duration, err error) {
	sending, sendCtx := errgroup.WithContext(ctx)
	sending.SetLimit(chunksPerSave)
	sent := 0
	put := func(c blob.Chunk, data []byte) error {
		sent++
		ask := sent > chunksPerSave // a few chunks are an edit; many may be known from another save
		sending.Go(func() error {
			if err := in.service.sending.Acquire(sendCtx, 1); err != nil {
				return err
			}
			defer in.service.sending.Release(1)
			return blobs.SaveChunk(sendCtx, in.Attempt, c, data, ask)
		})
		return context.Cause(sendCtx)
	}
	result, err := in.files.Capture(ctx, copystore.CaptureOptions{Sandbox: in.sandbox, Format: in.format, Put: put})
	if err := cmp.Or(sending.Wait(), err); err != nil {
		return "", result.Frozen, err
	}
	in.omitted = incomplete(&result.Skipped, result.SkippedSystem)
	if digest, _ = blob.Sum(result.Chunks); digest != in.saved {
		digest, err = blobs.SaveList(ctx, in.Attempt, result.Chunks)
	}
	return digest, result.Frozen, err
}

const systemIncomplete = "the save is incomplete outside /work: "

func incomplete(skipped *blob.Skipped, system bool) string {
	switch {
	case skipped.Count == 0:
		return ""
	case system:
		return systemIncomplete + skipped.String()
	}
	return "the save is incomplete: " + skipped.String()
}

// OmitsSystemFiles reports whether the message of an OpSave concerns files outside /work.
func OmitsSystemFiles(message string) bool { return strings.HasPrefix(message, systemIncomplete) }

// saveWhole saves a workspace that is not durable, in a form that older nodes restore.
func (in *instance) saveWhole(ctx context.Context) (omitted string, err error) {
	var digest string
	var skipped blob.Skipped
	src := blob.Pack(in.Sandbox.Volume.Root(), blob.PackOptions{Snapshot: true, Portable: true, MaxBytes: workdir.Bytes(in.Spec), Unsafe: skipped.Add})
	const tries = 3 // a file may change while it is read
	for range tries {
		skipped = blob.Skipped{}
		if digest, err = blobs.Feature.Of(in.Host).SaveLive(ctx, in.Attempt, src); !errors.Is(err, blob.ErrChanged) {
			break
		}
	}
	if err == nil {
		_, err = recordWholeSave.Call(ctx, in.Attempt, digest)
	}
	return incomplete(&skipped, false), err
}
