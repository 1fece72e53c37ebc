package workspace

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/storage/workcopy/copystore"
	"holdfast/node/internal/storage/workdir"
)

// This file starts a task from a save. The task sees the files as a new workspace would, and
// shares their layer with such workspaces. Its changes go to its own volume, and are never saved.

// IsNativeSave reports whether a save is known to have no owners.
func IsNativeSave(state *fsm.State, namespace, save string) bool {
	source := specOfSave(state, namespace, save)
	return source != nil && lacksOwners(source, save)
}

var findTaskSave = attempt.DefineMethod("workspace.task_save", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (o origin, err error) {
	if task.Spec.Save == nil {
		return o, blobs.AttemptError(errors.New("the task does not start from a save"))
	}
	o.Reader = workcopy.ReaderOf(h.State.View(), fsm.Workspace{Namespace: task.Namespace(), Owner: task.Owner})
	o.Manifest, err = blobs.Feature.Of(h).Manifest(ctx, task.Namespace(), task.Spec.Save.Blob)
	return o, blobs.AttemptError(err)
}).Bulk(time.Minute)

// TaskHook gives a task with Spec.Save its files, in place of workdir.Hook.
func TaskHook(ctx context.Context, a *attempt.Attempt) error {
	if a.Spec.Save == nil {
		return nil
	}
	s := Feature.Of(a.Host)
	files, err := s.borrowCopy(ctx, a)
	if err != nil {
		return err
	}
	if a.Spec.Save.Blob != "" {
		if err := s.restoreForTask(ctx, a, files); err != nil {
			return withoutDigests(taskFillError(ctx, a, fmt.Errorf("restore the save: %w", err)))
		}
	}
	if a.Spec.FreshOutputs { // apart from the inputs, which may reuse the names and inodes that this frees
		err := fillWorkDir(a, files, func(dir *os.Root) error {
			return workdir.ClearOutputs(ctx, dir, files.Overlay().Layers, a.Spec.Outputs)
		})
		if err != nil {
			return taskFillError(ctx, a, err)
		}
	}
	err = fillWorkDir(a, files, func(dir *os.Root) error { return workdir.FillCopy(ctx, a, workcopy.ShareInput, files, dir) })
	if err != nil {
		return taskFillError(ctx, a, err)
	}
	mountFiles(a, files)
	addWorkDir(a)
	return nil
}

// addWorkDir has a writable root's working directory created if it is missing, as a workspace's is.
func addWorkDir(a *attempt.Attempt) {
	spec := &a.Sandbox
	wouldChown := workcopy.HasUsers(a.Spec) && spec.User.UID != 0
	if !spec.Writable || wouldChown {
		return
	}
	dirs := spec.Overlay.Dirs
	spec.Overlay.Dirs = append(dirs, spec.WorkDir)
	if spec.Validate() != nil { // it is in /work, or belongs to the sandbox
		spec.Overlay.Dirs = dirs
	}
}

func (s *Service) borrowCopy(ctx context.Context, a *attempt.Attempt) (*copystore.Copy, error) {
	volume, err := workdir.NewVolume(ctx, a)
	if err != nil {
		return nil, err
	}
	files, err := s.copies.Store.Borrow(volume, copyOptions(a))
	if err != nil {
		return nil, err
	}
	a.Defer(files.Discard)
	return files, nil
}

func (s *Service) restoreForTask(ctx context.Context, a *attempt.Attempt, files *copystore.Copy) error {
	namespace := fsm.NamespaceName(a.Spec.Shape.Namespace)
	if err := s.copies.MeasureDisk().Check(namespace); err != nil && files.OnDisk() {
		return &attempt.Outage{WaitReason: client.WaitReason{Code: client.WaitDisk, Text: err.Error()}}
	}
	o, err := findTaskSave.Call(ctx, a, struct{}{})
	if err != nil {
		return &originError{err}
	}
	save := copystore.Save{Namespace: namespace, Digest: a.Spec.Save.Blob, Size: o.Manifest.Size, Reader: o.Reader, Owners: workcopy.HasUsers(a.Spec)}
	save.Open = func() (copystore.Content, error) { return workcopy.ContentOf(ctx, a, o.Manifest, ""), nil }
	if err := restoreInto(ctx, a, files, save, a.Spec.Save.Native); err != nil {
		return err
	}
	s.taskCopies.Store(files, namespace)
	a.Defer(func() { s.taskCopies.Delete(files) })
	return nil
}

// openTaskCopies counts the layers that tasks keep on the disk. Their volumes are reserved.
func (s *Service) openTaskCopies(yield func(workcopy.OpenCopy) bool) {
	s.taskCopies.Range(func(files, namespace any) bool {
		return yield(workcopy.OpenCopy{Namespace: namespace.(string), Files: files.(*copystore.Copy)})
	})
}

// taskFillError is fillError for a task, which waits for a node with space.
func taskFillError(ctx context.Context, a *attempt.Attempt, err error) error {
	_, waits := errors.AsType[*attempt.Outage](err)
	_, fromServer := errors.AsType[*originError](err)
	switch {
	case waits, fromServer, blobs.Temporary(err), ctx.Err() != nil:
		return err
	case isNodeFull(err):
		return &attempt.Outage{WaitReason: client.WaitReason{Code: client.WaitDisk, Text: "its node has no space for the files that it starts from"}}
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, blob.ErrDoesNotFit):
		err = fmt.Errorf("the files do not fit: %s", workdir.SizeAdvice(a.Spec))
	}
	return &worker.SpecError{Err: err}
}

var anyDigest = lazyregexp.New(`[0-9a-f]{64}`)

// withoutDigests keeps those of a save and its chunks out of a result, which viewers can read.
func withoutDigests(err error) error {
	if !anyDigest.MatchString(err.Error()) {
		return err
	}
	hidden := errors.New(anyDigest().ReplaceAllString(err.Error(), "(hidden)"))
	if _, final := errors.AsType[*worker.SpecError](err); final {
		return &worker.SpecError{Err: hidden}
	}
	if outage, waits := errors.AsType[*attempt.Outage](err); waits {
		reason := outage.WaitReason
		reason.Subject = anyDigest().ReplaceAllString(reason.Subject, "")
		reason.Text = anyDigest().ReplaceAllString(reason.Text, "(hidden)")
		return &attempt.Outage{WaitReason: reason}
	}
	return hidden
}
