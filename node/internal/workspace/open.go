package workspace

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/events"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/workdir"
	"holdfast/node/rpc"
	"holdfast/node/worker"
	"holdfast/sandbox"
)

const (
	// HomeDir is the saved home of a workspace that is not writable.
	HomeDir = "/home/user"

	// minLayerBytes is the smallest save that is worth sharing as a base layer.
	minLayerBytes = 4 << 20
)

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
	if state.Copy.Node == task.Node {
		o.Copy = state.Copy.ID
	}
	if manifest {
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

// tree is an open copy of a durable workspace.
type tree struct {
	id       string
	volume   *sandbox.Volume
	onDisk   bool
	size     int64
	base     string // a directory, or ""
	image    string // likewise, if the workspace is writable
	writable bool
}

// packer returns a packer that reads the copy until done is called.
func (f *tree) packer() (p *packer, done func(), err error) {
	used, _ := f.volume.Used()
	p = &packer{walker: walker{writable: f.writable}, totalBytes: used + layerBytes(f.base), fillBytes: f.size}
	done = func() {
		for _, layer := range p.layers {
			layer.Close()
		}
	}
	p.layers[upperLayer], err = f.volume.Upper().Open(".")
	for layer, dir := range [...]string{baseLayer: f.base, imageLayer: f.image} {
		if err == nil && dir != "" {
			p.layers[layer], err = os.Open(dir)
		}
	}
	return p, done, err
}

// open gives a durable workspace its files: this node's copy if that is the current
// one, and otherwise a new copy of the last save.
func (s *Service) open(ctx context.Context, in *instance) error {
	o, err := findOrigin.Call(ctx, in.Attempt, false)
	if err != nil {
		return err
	}
	f := &tree{id: o.Copy, size: workdir.Bytes(in.Spec), writable: in.Sandbox.Writable}
	if f.id != "" && !s.disk.hold(f.id) {
		return errors.New("the workspace's files are still in use on this node")
	}
	resumed := f.id != "" && exists(s.disk.path(f.id, imageSuffix))
	if !resumed {
		s.disk.release(f.id)
		f.id = rand.Text()
		s.disk.hold(f.id)
	}
	recorded := resumed
	in.Defer(func() {
		if f.volume != nil {
			f.volume.Close()
		}
		if !recorded {
			s.disk.remove(f.id)
		}
		s.disk.release(f.id)
	})
	if err := s.mount(ctx, in, f, resumed); err != nil {
		return err
	}
	inputs := len(in.Spec.Inputs) > 0 && (resumed && !o.InputsCopied || !resumed && !o.InputsSaved)
	if err := s.fill(ctx, in, f, o, !resumed && o.Blob != "", inputs); err != nil {
		return err
	}
	recorded = true // even after an error, whose outcome is unknown
	rolledBack, err := recordOpen.Call(ctx, in.Attempt, f.id)
	if err != nil {
		return err
	}
	in.tree, in.reportUse = f, rolledBack
	if inputs || resumed && o.Dirty {
		in.unsavedSince = time.Now()
	} else {
		in.saved = o.Blob
	}
	in.mountTree()
	return nil
}

func (s *Service) mount(ctx context.Context, in *instance, f *tree, resumed bool) (err error) {
	if in.Spec.DiskBytes > 0 {
		err = cmp.Or(os.MkdirAll(s.disk.dir, 0o700), s.disk.markUnsaved(f.id))
		if err == nil && !resumed {
			err = s.host.Disk.Ensure(max(in.Spec.Shape.DiskBytes, 1<<20))
		}
		if err == nil {
			f.volume, err = sandbox.OpenVolume(ctx, s.disk.path(f.id, imageSuffix), f.size)
		}
		if err == nil {
			if f.onDisk, f.base = true, s.disk.base(f.id); f.writable {
				return s.disk.linkRoot(f.id, in.Sandbox.RootFS)
			}
			return nil
		}
		if full, _ := isFull(err); resumed || full || ctx.Err() != nil {
			return fmt.Errorf("open the workspace's disk: %w", err)
		} else if in.Spec.Shape.DiskBytes > 0 {
			return &worker.SpecError{Err: fmt.Errorf("create the workspace's disk: %w", err)}
		}
		s.host.Log.Warn("a workspace's files are in memory, because this host cannot keep them on disk", "task", in.Key.Task, "error", err)
		f.size = int64(in.Spec.Shape.MemoryBytes / 2)
	}
	f.volume, err = sandbox.NewMemoryVolume("", f.size)
	return err
}

// fill restores the save and places the inputs, if asked to.
func (s *Service) fill(ctx context.Context, in *instance, f *tree, o origin, save, inputs bool) (err error) {
	upper := f.volume.Upper()
	namespace, wrote := fsm.NamespaceName(in.Spec.Shape.Namespace), inputs
	layered, layer := save && f.onDisk && o.Size >= minLayerBytes && s.disk.canLayer(), layerName(namespace, o.Blob, o.Size)
	if save && (!layered || !s.disk.share(f.id, layer)) {
		if o, err = findOrigin.Call(ctx, in.Attempt, true); err != nil {
			return err
		}
		parts, fetch := o.Manifest.Parts, func(parts []blobs.Part) io.Reader {
			return blobs.Feature.Of(in.Host).Fetch(ctx, in.Attempt, blobs.Manifest{Parts: parts, CacheBytes: o.Manifest.CacheBytes})
		}
		near := s.disk.nearest(o.Reader, parts, min(maxDeltaBytes, o.Size/2, f.size/16))
		switch {
		case layered && near != nil && near.load(fetch, f.writable) && s.disk.share(f.id, near.base.name):
			if wrote, err = true, s.host.Disk.Ensure(near.bytes); err == nil {
				err = near.apply(upper, f.size)
			}
		case layered:
			err = s.disk.link(ctx, f.id, &layerIndex{name: layer, reader: o.Reader}, parts, fetch)
		default:
			if wrote = true; f.onDisk {
				err = s.host.Disk.Ensure(o.Size)
			}
			if err == nil {
				err = restore(upper, fetch(parts), f.size, f.writable, nil)
			}
		}
	}
	if layered {
		f.base = s.disk.base(f.id)
	}
	if err != nil {
		err = fmt.Errorf("restore the save: %w", err)
	} else if inputs {
		if err = blob.MakeDirs(upper, workName); err == nil {
			err = placeInputs(ctx, in.Attempt, upper, save || o.Copy == f.id)
		}
	}
	if err == nil && wrote && f.onDisk { // after a power failure, missing files would be saved as deletions
		return f.volume.Sync()
	}
	switch node, volume := isFull(err); {
	case err == nil || node || blobs.Temporary(err) || ctx.Err() != nil:
		return err
	case volume || errors.Is(err, blob.ErrDoesNotFit):
		err = fmt.Errorf("the files do not fit: %s", workdir.SizeAdvice(in.Spec))
	}
	return &worker.SpecError{Err: err}
}

// mountTree puts the files into the sandbox's spec.
func (in *instance) mountTree() {
	f, spec := in.tree, &in.Sandbox
	spec.Overlay = &sandbox.Overlay{Volume: f.volume, Dirs: []string{workdir.Path}}
	if spec.WorkDir = cmp.Or(in.Spec.WorkDir, workdir.Path); f.base != "" {
		spec.Overlay.Layers = []string{f.base}
	}
	overlapsHome := func(m sandbox.Mount) bool { return blob.Within(m.Target, HomeDir) || blob.Within(HomeDir, m.Target) }
	if f.writable {
		f.image = spec.RootFS
	} else if !slices.ContainsFunc(spec.Mounts, overlapsHome) && (spec.Scratch == nil || !overlapsHome(sandbox.Mount{Target: spec.Scratch.Target})) {
		spec.Overlay.Dirs = append(spec.Overlay.Dirs, HomeDir)
		if !slices.ContainsFunc(in.Spec.Env, func(entry string) bool { return strings.HasPrefix(entry, "HOME=") }) {
			in.SetEnv("HOME", HomeDir)
		}
	}
	if !f.onDisk { // the kernel charges what this process wrote to this process
		used, _ := f.volume.Used()
		spec.Limits.MemoryBytes = max(spec.Limits.MemoryBytes-used>>20<<20, sandbox.MinMemoryBytes)
	}
}

// placeInputs writes the attempt's inputs into the working directory of a copy.
func placeInputs(ctx context.Context, a *attempt.Attempt, upper *os.Root, replace bool) error {
	dir, err := upper.OpenRoot(workName)
	if err != nil {
		return err
	}
	defer dir.Close()
	return workdir.PlaceInputs(ctx, a, dir, replace)
}
