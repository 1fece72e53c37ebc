package volumes

import (
	"context"
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
)

// A workspace publishes its volumes only some seconds after a command has written to them.
// This file makes it publish before a version is chosen for a reader.

// Flusher makes the running workspace that holds a volume publish what it had written by some time ago.
type Flusher func(ctx context.Context, v fsm.Volume, age time.Duration) error

// FlushWith sets the node's Flusher. Only a constructor calls it.
func (s *Service) FlushWith(flush Flusher) { s.flush = flush }

// Flush returns once the latest version of a volume has what its workspace had written by some time ago.
// It does not wait for changes that cannot be published, or whose node is down. After an error, try again.
func Flush(ctx context.Context, h *feature.Host, key string, age time.Duration) error {
	v, _ := h.State.Volume(key)
	if v.Holder.Workspace == "" || !isAboutToChange(v) {
		return nil
	}
	defer stall.Pause(ctx)() // a save ends by itself when it stalls, and a session when its node is silent
	var failure error
	if v.WriterRuns {
		failure = Feature.Of(h).flush(ctx, v.Volume, age)
	}
	if err := h.Barrier(ctx); err != nil {
		return err
	}
	v, _ = Await(ctx, h.State, key) // the workspace may just have stopped
	if v.Publishing() {
		failure = ctx.Err()
	}
	if failure != nil && isAboutToChange(v) {
		return fmt.Errorf("volume %s has yet to get the changes of %s: %w", v.Name, v.Holder, failure)
	}
	return nil
}

// isAboutToChange reports whether a volume may have changes that can be published now.
func isAboutToChange(v fsm.VolumeRecord) bool {
	return v.Publishing() || State(v) == client.VolumeWriting && v.Home.Up()
}

// flushFor flushes the volumes whose versions are about to be chosen for a task, as of its submission.
func flushFor(ctx context.Context, h *feature.Host, task *attempt.Task, image fsm.VolumePin) error {
	age := time.Duration(max(0, task.StartedAt-task.SubmittedAt)) // too little, which is safe, and needs no clock
	for _, mount := range task.Shape.Volumes {
		v, _ := fsm.FindVolume(h.State, task.Namespace(), mount.Name)
		_, pinned := fsm.PinnedVersion(h.State, task.TaskView, v.Ref())
		_, inImage := image.Version(v.Ref())
		if mount.Mode == fsm.VolumeReadWrite || mount.Mode == fsm.VolumeReadOnly && pinned || inImage {
			continue
		}
		if err := Flush(ctx, h, v.Key(), age); err != nil {
			return rpc.Errorf(rpc.CodeUnavailable, "%v", err)
		}
	}
	return nil
}
