package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/diskspace"
	"holdfast/node/internal/events"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/workdir"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/node/internal/workspace/savefile"
	"holdfast/node/rpc"
	"holdfast/node/worker"
	"holdfast/sandbox"
)

// HomeDir is the saved home of a workspace that is not writable.
const HomeDir = savefile.HomeDir

// SystemPrefix starts the names of a save's entries from outside /work.
const SystemPrefix = savefile.SystemPrefix

// origin is what a durable workspace starts from.
type origin struct {
	Copy         string         `cbor:"1,keyasint,omitempty"` // if it is on the asking node
	Dirty        bool           `cbor:"2,keyasint,omitempty"`
	InputsCopied bool           `cbor:"3,keyasint,omitempty"`
	Blob         string         `cbor:"4,keyasint,omitempty"`
	Manifest     blobs.Manifest `cbor:"5,keyasint"` // only if asked for
	InputsSaved  bool           `cbor:"6,keyasint,omitempty"`
	Size         int64          `cbor:"7,keyasint,omitempty"`
	// Reader identifies the workspace's owner within one lifetime of its namespace.
	// Older servers leave it empty.
	Reader string `cbor:"8,keyasint,omitempty"`
	// Format is what every node of the cluster can read.
	Format savefile.Format `cbor:"9,keyasint,omitempty"`
	// Source is the workspace that Blob was forked from; only with Manifest.
	Source string `cbor:"10,keyasint,omitempty"`
}

func attemptOf(task *attempt.Task) fsm.WorkspaceAttempt {
	return fsm.WorkspaceAttempt{Key: fsm.NamespaceName(task.Shape.Namespace) + "/" + task.Spec.Workspace, Task: task.ID, Attempt: task.Attempt}
}

func emit(h *feature.Host, kind, severity string, w fsm.Workspace, detail string) {
	events.Feature.Of(h).Emit(client.Event{Type: kind, Severity: severity, Principal: w.Owner, Namespace: w.Namespace, Target: w.Key(), Detail: detail})
}

var findOrigin = attempt.DefineMethod("workspace.origin", func(ctx context.Context, h *feature.Host, task *attempt.Task, manifest bool) (o origin, err error) {
	view, key := h.State.View(), attemptOf(task).Key
	w, _ := fsm.Workspaces.Get(view, key)
	if w.Task != task.ID {
		return o, rpc.Errorf(rpc.CodeForbidden, "the workspace has been deleted")
	}
	state, _ := fsm.WorkspaceStates.Get(view, key)
	b, _ := fsm.FindBlob(view, w.Namespace, w.Blob)
	o = origin{Dirty: state.Dirty, InputsCopied: state.InputsCopied, Blob: w.Blob, InputsSaved: state.InputsSaved, Size: b.Size}
	namespace, _ := fsm.FindNamespace(view, w.Namespace)
	o.Reader = fmt.Sprintf("%s/%d/%s", w.Namespace, namespace.CreatedAt, w.Owner)
	o.Format = saveFormat(h)
	if state.Copy.Node == task.Node {
		o.Copy = state.Copy.ID
	}
	if manifest {
		o.Source = sourceOf(view, w)
		o.Manifest, err = blobs.Feature.Of(h).Manifest(ctx, w.Namespace, w.Blob)
	}
	return o, blobs.AttemptError(err)
}).Bulk(time.Minute)

var recordOpen = attempt.DefineMethod("workspace.open", func(ctx context.Context, h *feature.Host, task *attempt.Task, id string) (rolledBack bool, err error) {
	by := attemptOf(task)
	r, err := h.Propose(ctx, task.Owner, fsm.CmdOpenWorkspace, fsm.OpenWorkspace{By: by, Copy: id})
	state, _ := fsm.WorkspaceStates.Get(h.State, by.Key)
	if w, _ := fsm.Workspaces.Get(h.State, by.Key); err == nil && r.Count > 0 {
		emit(h, "workspace.rolled_back", client.SeverityWarning, w, RollbackNotice(state))
	}
	return state.Rollback.Copy != "", blobs.AttemptError(err)
})

// RollbackNotice describes a workspace's rollback, or is empty.
func RollbackNotice(w fsm.WorkspaceState) string {
	r := w.Rollback
	if r.Copy == "" {
		return ""
	}
	text := "interrupted before its first save, and restarted with its initial files; any changes were lost"
	if r.SavedAt != 0 {
		text = fmt.Sprintf("interrupted, and resumed from the save of %s; any later changes were lost", time.Unix(0, r.SavedAt).UTC().Format(time.RFC3339))
	}
	left := slices.IndexFunc(w.Left, func(c fsm.WorkspaceCopy) bool { return c.ID == r.Copy })
	if r.Recovered != "" {
		text = strings.TrimSuffix(text, "were lost") + "are in the named save " + r.Recovered
	}
	if left >= 0 && w.Left[left].Kept {
		text += "; files that no save can hold are " + keptAt(w.Left[left])
	} else if left >= 0 {
		text += " unless its old node returns"
	}
	return text + fmt.Sprintf(" ('holdfast workspace start %s' dismisses this)", w.Name)
}

// open gives a durable workspace its files: this node's copy if that is the current
// one, and otherwise a new copy of the last save.
func (s *Service) open(ctx context.Context, in *instance) error {
	o, err := findOrigin.Call(ctx, in.Attempt, false)
	if err != nil {
		return err
	}
	options := copyOptions(in)
	options.Check = !o.Dirty
	files, err := s.copies.Open(ctx, o.Copy, options)
	resumed := !errors.Is(err, copystore.ErrNotFound)
	if !resumed {
		files, err = s.createCopy(ctx, in, options)
	}
	if err != nil {
		return err
	}
	recorded := resumed
	in.Defer(func() {
		if recorded {
			files.Close()
		} else {
			files.Discard()
		}
	})

	restore := !resumed && o.Blob != ""
	if restore {
		if err := files.Restore(ctx, s.storedSave(ctx, in, o)); err != nil {
			return fillError(ctx, in, fmt.Errorf("restore the save: %w", err))
		}
	}
	inputs := len(in.Spec.Inputs) > 0 && (resumed && !o.InputsCopied || !resumed && !o.InputsSaved)
	if inputs {
		if err := placeInputs(ctx, in.Attempt, files, restore || resumed); err != nil {
			return fillError(ctx, in, err)
		}
	}

	recorded = true // even after an error, whose outcome is unknown
	rolledBack, err := recordOpen.Call(ctx, in.Attempt, files.ID())
	if err != nil {
		return err
	}
	in.files = files
	in.format = o.Format
	in.reportUse = rolledBack
	if inputs || resumed && o.Dirty {
		in.unsavedSince = time.Now()
	} else {
		in.saved = o.Blob
	}
	in.mountFiles()
	return nil
}

func copyOptions(in *instance) copystore.Options {
	options := copystore.Options{SizeBytes: workdir.Bytes(in.Spec), ReservedBytes: in.Spec.Shape.DiskBytes, InMemory: in.Spec.DiskBytes <= 0}
	if in.Sandbox.Writable {
		options.Image = in.Sandbox.RootFS
	}
	return options
}

func (s *Service) createCopy(ctx context.Context, in *instance, options copystore.Options) (*copystore.Copy, error) {
	files, err := s.copies.Create(ctx, options)
	if err == nil || options.InMemory {
		return files, err
	}
	err = fmt.Errorf("create the workspace's disk: %w", err)
	if options.ReservedBytes > 0 && !isNodeFull(err) && ctx.Err() == nil {
		return nil, &worker.SpecError{Err: err}
	}
	return nil, err
}

// storedSave lets the copy store fetch the save that a workspace starts from.
func (s *Service) storedSave(ctx context.Context, in *instance, o origin) copystore.Save {
	open := func() (copystore.Content, error) {
		detailed, err := findOrigin.Call(ctx, in.Attempt, true)
		if err == nil && detailed.Blob != o.Blob {
			err = errors.New("the workspace's save has just been replaced")
		}
		if err != nil {
			return copystore.Content{}, &originError{err}
		}
		content := copystore.Content{Source: detailed.Source}
		parts := map[string]blobs.Part{}
		for _, part := range detailed.Manifest.Parts {
			parts[part.Digest] = part
			content.Chunks = append(content.Chunks, blob.Chunk{Digest: part.Digest, Size: part.Size})
		}
		content.Read = func(chunks []blob.Chunk) io.Reader {
			manifest := blobs.Manifest{CacheBytes: detailed.Manifest.CacheBytes}
			for _, c := range chunks {
				manifest.Parts = append(manifest.Parts, parts[c.Digest])
			}
			return blobs.Feature.Of(in.Host).Fetch(ctx, in.Attempt, manifest)
		}
		return content, nil
	}
	return copystore.Save{Namespace: fsm.NamespaceName(in.Spec.Shape.Namespace), Digest: o.Blob, Size: o.Size, Reader: o.Reader, Open: open}
}

// originError comes from a server, which has already said whether it is final.
type originError struct{ error }

func (e *originError) Unwrap() error { return e.error }

func isNodeFull(err error) bool {
	_, full := errors.AsType[*diskspace.FullError](err)
	return full
}

// fillError makes an error from writing a copy's first files final, unless another attempt could succeed.
func fillError(ctx context.Context, in *instance, err error) error {
	if _, fromServer := errors.AsType[*originError](err); fromServer || isNodeFull(err) || blobs.Temporary(err) || ctx.Err() != nil {
		return err
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, blob.ErrDoesNotFit) {
		err = fmt.Errorf("the files do not fit: %s", workdir.SizeAdvice(in.Spec))
	}
	return &worker.SpecError{Err: err}
}

// placeInputs writes the attempt's inputs into the working directory of a copy.
func placeInputs(ctx context.Context, a *attempt.Attempt, files *copystore.Copy, replace bool) error {
	dir, err := files.OpenWorkDir()
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := workdir.PlaceInputs(ctx, a, dir, replace); err != nil {
		return err
	}
	return files.Sync() // after a power failure, missing files would be saved as deletions
}

// mountFiles puts the files into the sandbox's spec.
func (in *instance) mountFiles() {
	spec := &in.Sandbox
	spec.Overlay = in.files.Overlay()
	spec.Overlay.Dirs = []string{workdir.Path}
	spec.WorkDir = cmp.Or(in.Spec.WorkDir, workdir.Path)
	if !spec.Writable && !mountsOverHome(spec) {
		spec.Overlay.Dirs = append(spec.Overlay.Dirs, HomeDir)
		if !slices.ContainsFunc(in.Spec.Env, func(entry string) bool { return strings.HasPrefix(entry, "HOME=") }) {
			in.SetEnv("HOME", HomeDir)
		}
	}
	if !in.files.OnDisk() { // the kernel charges what this process wrote to this process
		wholeMiB := in.files.UsedBytes() >> 20 << 20
		spec.Limits.MemoryBytes = max(spec.Limits.MemoryBytes-wholeMiB, sandbox.MinMemoryBytes)
	}
}

func mountsOverHome(spec *sandbox.Spec) bool {
	overlaps := func(target string) bool { return blob.Within(target, HomeDir) || blob.Within(HomeDir, target) }
	if spec.Scratch != nil && overlaps(spec.Scratch.Target) {
		return true
	}
	return slices.ContainsFunc(spec.Mounts, func(m sandbox.Mount) bool { return overlaps(m.Target) })
}
