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
)

const (
	saveTimeout = 15 * time.Minute

	// saveDelay is how long a change waits for others before it is saved.
	saveDelay = 10 * time.Second
	// maxSavePause bounds the pause after a slow save, which is twice as long as that took.
	maxSavePause = 5 * time.Minute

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
	if in.tree == nil {
		return in.saveWhole(ctx)
	}
	s, began := in.service, time.Now()
	in.observe(began)
	s.mu.Lock()
	changed, used := !in.unsavedSince.IsZero() || in.writers > 0 || in.saved == "", in.used
	in.savingSince, in.unsavedSince = in.unsavedSince, time.Time{}
	s.mu.Unlock()

	digest, reported := in.saved, in.omitted
	if changed {
		digest, err = in.store(ctx, kind)
	}
	if err == nil && (digest != in.saved || kind != automatic || in.failed || in.omitted != reported || used && in.reportUse) {
		_, err = recordSave.Call(ctx, in.Attempt, fsm.RecordWorkspaceSave{
			Blob: digest, Error: saveError(in.omitted), Automatic: kind != requested, Final: kind == final, Used: used,
		})
	}
	s.mu.Lock()
	if in.saveAfter = time.Now().Add(min(2*time.Since(began), maxSavePause)); err != nil {
		in.unsavedSince, in.saveAfter = cmp.Or(in.savingSince, began), time.Now().Add(saveDelay)
	} else if digest != in.saved && in.saved != "" && in.awake {
		in.usedAt = time.Now() // a process that keeps changing files is at work
	}
	in.savingSince = time.Time{}
	s.mu.Unlock()
	if in.failed = err != nil; err == nil {
		in.saved, in.reportUse = digest, in.reportUse && !used
		return in.omitted, nil
	}
	in.segments = nil // nothing holds their chunks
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

// store puts what has changed into the blob store, and returns the digest of the whole save.
func (in *instance) store(ctx context.Context, kind saveKind) (string, error) {
	if kind != automatic && !in.tree.onDisk {
		in.segments = nil // in memory, writing to a mapped page never changes a file's times
	}
	for try := 1; ; try++ {
		p, done, err := in.tree.packer()
		sending, sendCtx := errgroup.WithContext(ctx)
		sending.SetLimit(chunksPerSave)
		sent := 0
		p.known, p.put = in.segments, func(c blob.Chunk, data []byte) error {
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
		if err == nil {
			err = p.pack(ctx)
		}
		done()
		if err = cmp.Or(sending.Wait(), err); errors.Is(err, blob.ErrChanged) && try < saveTries {
			continue
		} else if err != nil {
			return "", err
		}
		in.segments, in.omitted = p.next, incomplete(&p.skipped, p.skippedSystem)
		if digest, _ := blob.Sum(p.chunks); digest == in.saved {
			return digest, nil
		}
		return blobs.SaveList(ctx, in.Attempt, p.chunks)
	}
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
	for range saveTries {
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
