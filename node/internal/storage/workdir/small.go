package workdir

import (
	"context"
	"errors"
	"io"
	"slices"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/storage/blobs"
	"holdfast/sandbox"
)

// smallArchive holds an archive that fits into a pack.
type smallArchive []byte

var errNotSmall = errors.New("the outputs are too large for a pack")

func (s *smallArchive) Write(p []byte) (int, error) {
	if len(*s)+len(p) > fsm.MaxPackedBytes {
		return 0, errNotSmall
	}
	*s = append(*s, p...)
	return len(p), nil
}

// copyIfSmall takes the outputs of a task out of its working directory, so that the next task in its
// reservation can begin before they are stored. It returns nil if they must be stored first.
func copyIfSmall(a *attempt.Attempt, archive blob.Source) []byte {
	// A volume is published next, and that depends on whether the outputs were stored.
	writesVolume := slices.ContainsFunc(a.Sandbox.Attachments, sandbox.Attachment.Writable)
	if writesVolume || !a.MayHandOver() {
		return nil
	}
	return readIfSmall(archive)
}

// saveWithSiblings reports whether it has stored the outputs of a short task in one pack with others of its array.
func saveWithSiblings(ctx context.Context, a *attempt.Attempt, archive blob.Source) (packed bool) {
	if !a.HasShortSiblings() || a.Spec.Shape.Gang.Size > 0 { // member 0 would wait for its followers, and they for it
		return false
	}
	small := readIfSmall(archive)
	if small == nil {
		return false
	}
	awaited, done := a.AwaitSiblings()
	defer done()
	return blobs.SaveInPack(ctx, a, small, awaited)
}

// readIfSmall returns nil unless an archive fits into a pack.
func readIfSmall(archive blob.Source) []byte {
	var small smallArchive
	if archive(&small) != nil {
		return nil // the ordinary save reports any fault of the files
	}
	return small
}

// deliverSmall stores the copied outputs of a command that has succeeded.
func deliverSmall(a *attempt.Attempt, archive []byte) worker.Delivery {
	return func(ctx context.Context, exit *worker.Exit, awaited <-chan struct{}) {
		defer a.Uploading(*exit, archivePart(archive))()
		packed := blobs.SaveInPack(ctx, a, archive, awaited)
		if packed {
			return
		}
		if err := storeOrKeep(ctx, a, blob.Bytes(archive)); err != nil {
			failToStore(a, err, exit)
		}
	}
}

// includePacked saves the worker a call for an earlier task's outputs that are in a pack.
func includePacked(ctx context.Context, h *feature.Host, task *attempt.Task, in *resolvedInput) error {
	b, _ := fsm.Blobs.Get(h.State, task.Namespace()+"/"+in.Input.Blob)
	if in.Input.Task == 0 || b.Pack == "" {
		return nil
	}
	content, err := blobs.Feature.Of(h).Open(ctx, b.Namespace, b.Digest, 0)
	if err != nil {
		return err
	}
	in.Manifest = blobs.Manifest{}
	in.Data, err = io.ReadAll(content)
	return err
}
