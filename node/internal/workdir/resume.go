package workdir

import (
	"context"
	"fmt"
	"os"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/feature"
)

// findCheckpoint returns the outputs that a task stored last, or nil. An attempt that
// stores none, as on a node that dies, leaves those of the one before.
var findCheckpoint = attempt.DefineMethod("blobs.checkpoint", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (*resolvedInput, error) {
	files, _ := fsm.StoredFiles.Get(h.State, fsm.TaskFiles{Namespace: task.Namespace(), Task: task.ID}.Key())
	if files.Outputs == "" {
		return nil, nil
	}
	checkpoint, err := resolve(ctx, h, task, Input{Input: fsm.Input{Name: ".", Blob: files.Outputs, Archive: true}})
	return &checkpoint, blobs.AttemptError(err)
}).Bulk(time.Minute)

// placeCheckpoint writes the outputs of a resuming task's earlier attempt over its inputs.
func placeCheckpoint(ctx context.Context, a *attempt.Attempt, root *os.Root) error {
	if !a.Spec.Resume || a.Key.Attempt == 1 {
		return nil
	}
	checkpoint, err := findCheckpoint.Call(ctx, a, struct{}{})
	if err != nil || checkpoint == nil {
		return blobs.TransferFailure(err)
	}
	if err := copyInput(ctx, a, root, *checkpoint, true); err != nil {
		return fmt.Errorf("restore the outputs of the previous attempt: %w", err)
	}
	return nil
}
