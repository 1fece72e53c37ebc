package workdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/storage/blobs"
)

// findCheckpoint returns the outputs that a task stored last, or nil. An attempt that
// stores none, as on a node that dies, leaves those of the one before.
//
// A new checkpoint needs space in the storage quota beside the previous one, which it then frees. If that
// one is under 4 MB and over 12 hours old, freeing it can take a day.
var findCheckpoint = attempt.DefineMethod("blobs.checkpoint", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (*resolvedInput, error) {
	files, _ := fsm.StoredFiles.Get(h.State, fsm.TaskFiles{Namespace: task.Namespace(), Task: cmp.Or(task.Shape.Gang.First, task.ID)}.Key())
	in := fsm.Input{Name: ".", Blob: files.Outputs, Archive: true}
	if files.Outputs == "" || files.Objects != nil { // a result in a bucket is no checkpoint
		earlier, err := checkpointedPredecessor(ctx, h, task)
		if earlier == 0 {
			return nil, blobs.AttemptError(err)
		}
		in.Blob, in.Task = "", earlier
	}
	checkpoint, err := resolve(ctx, h, task, Input{Input: in})
	return &checkpoint, blobs.AttemptError(err)
}).Bulk(time.Minute)

// checkpointedPredecessor returns the task whose checkpoint a retry of its job has passed on to this one, or 0.
func checkpointedPredecessor(ctx context.Context, h *feature.Host, task *attempt.Task) (fsm.TaskID, error) {
	if task.Spec.Element == nil {
		return 0, nil
	}
	for _, id := range fsm.FindJobTask(h.State, task.Shape.Step, task.Spec.Element.Position).Resumes.Tasks() {
		if isStoring(h.State, id) {
			return 0, rpc.Errorf(rpc.CodeUnavailable, "task %s is still stopping, and may store a checkpoint", id)
		}
		outputs, err := archive.Feature.Of(h).FindOutputs(ctx, task.Namespace(), id)
		if err != nil {
			return 0, err
		}
		if outputs != nil && outputs.Objects == nil {
			return id, nil
		}
	}
	return 0, nil
}

// isStoring reports whether a cancelled task may yet store outputs. Nobody waits for one on a lost node.
func isStoring(state *fsm.State, id fsm.TaskID) bool {
	task, kept := state.Task(id)
	if !kept || !state.Stopping(id) {
		return false
	}
	node, _ := state.Node(task.Node)
	return !node.Lost && !node.Removed
}

// placeCheckpoint writes the outputs of a resuming task's earlier attempt in place of the inputs of their names.
func placeCheckpoint(ctx context.Context, a *attempt.Attempt, root *os.Root, shared *layers) error {
	isFirstRun := cmp.Or(a.Spec.Shape.Gang.Attempt, a.Key.Attempt) == 1 && a.Spec.Element == nil // a job's task may follow another
	if !a.Spec.Resume || isFirstRun {
		return nil
	}
	checkpoint, err := findCheckpoint.Call(ctx, a, struct{}{})
	if err != nil || checkpoint == nil {
		return blobs.TransferFailure(err)
	}
	credentials := carried{}
	defer credentials.close()
	for _, dir := range append([]*os.Root{root}, shared.roots...) {
		if err := credentials.add(shared.credentials.orNil(), dir, a.Spec); err != nil {
			return err
		}
	}
	// What the earlier attempt deleted from its outputs must not come back as an input.
	for _, name := range outputsIn(root, a.Spec) {
		err = errors.Join(err, root.RemoveAll(name))
	}
	if err == nil {
		checkpoint.isCheckpoint = true
		err = copyInput(ctx, a, root, *checkpoint, true, nil)
	}
	if err == nil {
		err = credentials.restore(root)
	}
	for _, layer := range shared.roots {
		for _, name := range outputsIn(layer, a.Spec) {
			err = cmp.Or(err, hideInLayers(root, layer, name))
		}
	}
	if err != nil {
		return fmt.Errorf("restore the outputs of the previous attempt: %w", err)
	}
	return nil
}

// outputsIn returns the paths in a directory that a spec's outputs name.
func outputsIn(dir *os.Root, spec *fsm.Spec) []string {
	var wanted []string
	for _, output := range spec.Outputs {
		if output = path.Clean(output); output == "." {
			output = "*"
		}
		wanted = append(wanted, output)
	}
	found, _ := blob.Glob(dir, wanted, Path)
	return found
}

// hideInLayers keeps a layer's file or directory from showing through the volume.
func hideInLayers(volume, layer *os.Root, name string) error {
	own, err := volume.Lstat(name)
	if err == nil && !own.IsDir() {
		return nil // it covers the layer's already
	}
	if below, _ := layer.Lstat(name); err != nil && (below == nil || !below.IsDir()) {
		return whiteOut(volume, name)
	}
	if err := volume.MkdirAll(name, 0o755); err != nil {
		return err
	}
	dir, err := volume.Open(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Fsetxattr(int(dir.Fd()), "trusted.overlay.opaque", []byte("y"), 0)
}
