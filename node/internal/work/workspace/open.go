package workspace

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/diskspace"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/volumes"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/storage/workcopy/copystore"
	"holdfast/node/internal/storage/workcopy/savefile"
	"holdfast/node/internal/storage/workdir"
	"holdfast/sandbox"
)

// HomeDir is the saved home of a workspace that is not writable.
const HomeDir = savefile.HomeDir

// SystemPrefix starts the names of a save's entries from outside /work.
const SystemPrefix = savefile.SystemPrefix

// open gives a durable workspace its files: this node's copy if that is the current
// one, and otherwise a new copy of the last save.
func (s *Service) open(ctx context.Context, in *instance) error {
	o, err := findOrigin.Call(ctx, in.Attempt, false)
	if err != nil {
		return err
	}
	s.expect(in, o)
	if hasNativeFiles(in.Spec, o) && !o.Dirty {
		o.Copy = "" // the native sandbox may have left it
	}
	files, err := s.resumeCopy(ctx, in, o)
	resumed := err == nil
	// A clean copy may have been evicted, but a dirty one must be there.
	damaged := workcopy.IsDamaged(err) || errors.Is(err, copystore.ErrNotFound) && o.Copy != "" && o.Dirty && in.Spec.DiskBytes > 0
	if damaged {
		s.host.Log.Warn("a workspace's working copy is damaged, so it starts from its last save", "task", in.Key.Task, "error", err)
	}
	if damaged || errors.Is(err, copystore.ErrNotFound) {
		files, err = s.newCopy(ctx, in, o)
	}
	if err != nil {
		return err
	}
	recorded := resumed
	in.Defer(func() {
		if in.Booted != nil {
			in.Booted.Close()
		}
		if recorded {
			files.Close()
		} else {
			files.Discard()
		}
	})

	if err := s.chargeDisk(in, files, !resumed); err != nil {
		return in.noSpace(err)
	}
	restore := !resumed && o.Blob != "" && in.Booted == nil
	inputs := len(in.Spec.Inputs) > 0 && (resumed && !o.InputsCopied || !resumed && !o.InputsSaved)
	if restore {
		err := s.guardWrites(ctx, in, files, func(ctx context.Context) error { return s.restoreSave(ctx, in, files, o) })
		if err != nil {
			return fillError(ctx, in, fmt.Errorf("restore the save: %w", err))
		}
	}
	if inputs {
		err := s.guardWrites(ctx, in, files, func(ctx context.Context) error { return placeInputs(ctx, in.Attempt, files, restore || resumed) })
		if err != nil {
			return fillError(ctx, in, err)
		}
	}

	hasMemory := restorableMemory(o, inputs) != ""
	if in.volumes, err = volumes.Mount(ctx, in.Attempt, hasMemory); err != nil {
		return err
	}
	if err := files.Overlay().Volume.SetForBuild(in.Spec.Build); err != nil {
		return fillError(ctx, in, err)
	}
	if err := s.awaitMemory(ctx, in); err != nil {
		return err
	}
	if hasMemory { // before the opening, so that a crash meanwhile does not void the image
		if err := in.useMemory(ctx, o); err != nil {
			return err
		}
	}

	recorded = true // even after an error, whose outcome is unknown
	in.tracksStake = savesEverything(in.Spec)
	in.stake.claimed = true // the opening settles the processes, even if it is not recoverable
	hasNotice, err := recordOpenWith.Call(ctx, in.Attempt, fsm.OpenWorkspace{
		Copy: files.ID(), Damaged: damaged, Restores: in.restored,
		Recoverable: in.tracksStake && !in.volumes.AnyFailed(),
	})
	if err != nil {
		return err
	}
	if files.OnDisk() {
		in.Defer(func() { s.copies.CountStart(files.ID(), in.sandbox != nil) })
	}
	in.files = files
	in.saver = workcopy.Saver{Attempt: in.Attempt, Files: files, ReportFailure: in.reportFailedSave}
	in.reportUse = hasNotice
	if inputs || resumed && o.Dirty || hasNativeFiles(in.Spec, o) {
		in.schedule.Changed(time.Now())
	} else {
		in.saver.Saved = o.Blob
	}
	if in.volumes.AnyFailed() {
		in.schedule.Changed(time.Now())
	}
	mountFiles(in.Attempt, files)
	return nil
}

// maxFailedStarts is how many sandboxes in a row may fail to start on a sound copy before
// the workspace stops and says so. Opening a copy resets the state's own count of attempts.
const maxFailedStarts = 3

// resumeCopy opens this node's copy. It first checks one that the last save could
// replace without loss, and one on which a sandbox has failed to start.
func (s *Service) resumeCopy(ctx context.Context, in *instance, o origin) (*copystore.Copy, error) {
	failures := s.copies.FailedStarts(o.Copy)
	if failures >= maxFailedStarts {
		s.copies.ForgetStarts(o.Copy)
		return nil, &worker.SpecError{Err: fmt.Errorf("its sandbox failed to start %d times in a row: see the log of node %s", failures, s.host.NodeID)}
	}
	options := copyOptions(in.Attempt)
	options.Check = !o.Dirty || failures > 0
	return s.copies.Open(ctx, o.Copy, options)
}

func copyOptions(a *attempt.Attempt) copystore.Options {
	options := copystore.Options{SizeBytes: workdir.Bytes(a.Spec), ReservedBytes: a.Spec.Shape.DiskBytes, InMemory: a.Spec.DiskBytes <= 0}
	if a.Sandbox.Writable {
		options.Image = a.Sandbox.RootFS
	}
	return options
}

func (s *Service) createCopy(ctx context.Context, in *instance, options copystore.Options) (*copystore.Copy, error) {
	files, err := s.copies.Store.Create(ctx, options)
	if err == nil || options.InMemory {
		return files, err
	}
	err = fmt.Errorf("create the workspace's disk: %w", err)
	switch {
	case isNodeFull(err) || ctx.Err() != nil:
		return nil, err
	case options.ReservedBytes > 0 || workcopy.HasUsers(in.Spec) || in.Spec.Build:
		return nil, &worker.SpecError{Err: err}
	case slices.Contains(in.Spec.Shape.Needs, sandbox.AbilityDisk):
		return nil, err
	}
	// No node can do better (see needVolumes), or the cluster is too old to choose one.
	s.host.Log.Warn("a workspace's files are in memory, because this host cannot keep them on disk", "task", in.Key.Task, "error", err)
	options.InMemory = true
	options.SizeBytes = int64(in.Spec.Shape.MemoryBytes / 2)
	return s.copies.Store.Create(ctx, options)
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
		return workcopy.ContentOf(ctx, in.Attempt, detailed.Manifest, detailed.Source), nil
	}
	return copystore.Save{Namespace: fsm.NamespaceName(in.Spec.Shape.Namespace), Digest: o.Blob, Size: o.Size, Reader: o.Reader, Owners: workcopy.HasUsers(in.Spec), Open: open}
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
	if _, stopped := errors.AsType[*spaceError](err); stopped {
		return in.noSpace(err)
	}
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
	return fillWorkDir(a, files, func(dir *os.Root) error { return workdir.PlaceInputs(ctx, a, workcopy.ShareInput, dir, replace) })
}

// fillWorkDir lets fill add files to the working directory of a copy, for the sandbox's user.
func fillWorkDir(a *attempt.Attempt, files *copystore.Copy, fill func(dir *os.Root) error) error {
	dir, err := files.OpenWorkDir()
	if err != nil {
		return err
	}
	defer dir.Close()
	place := func() error { return fill(dir) }
	if workcopy.HasUsers(a.Spec) {
		err = withLowerLayers(a, files, func(layers []string) error { return giveInputs(dir, layers, *a.Sandbox.User, place) })
	} else {
		err = place()
	}
	if err != nil {
		return err
	}
	return files.Sync() // after a power failure, missing files would be saved as deletions
}

// mountFiles puts the files into the sandbox's spec.
func mountFiles(a *attempt.Attempt, files *copystore.Copy) {
	spec := &a.Sandbox
	spec.Overlay = files.Overlay()
	if spec.Build {
		spec.Overlay.KeepTmp = true
		spec.WorkDir = "/"
		return
	}
	spec.Overlay.Dirs = []string{workdir.Path}
	spec.Overlay.KeepTmp = a.Spec.KeepTmp || a.Spec.Save != nil // a task sees the /tmp of its save
	spec.WorkDir = WorkDir(a.Spec)
	savesHome := !spec.Writable && !mountsOverHome(spec)
	if savesHome {
		spec.Overlay.Dirs = append(spec.Overlay.Dirs, HomeDir)
	}
	homeIsVolume := !spec.Writable && slices.ContainsFunc(a.Spec.Shape.Volumes, servesAsHome)
	if (savesHome || homeIsVolume) && !setsHome(a.Spec) {
		a.SetEnv("HOME", HomeDir)
	}
	if !files.OnDisk() { // the kernel charges what this process wrote to this process
		wholeMiB := files.UsedBytes() >> 20 << 20
		spec.Limits.MemoryBytes = max(spec.Limits.MemoryBytes-wholeMiB, sandbox.MinMemoryBytes)
	}
}

func mountsOverHome(spec *sandbox.Spec) bool {
	if slices.ContainsFunc(spec.Attachments, func(a sandbox.Attachment) bool { return blob.Within(HomeDir, a.Target) }) {
		return true
	}
	overlaps := func(target string) bool { return blob.Within(target, HomeDir) || blob.Within(HomeDir, target) }
	if spec.Scratch != nil && overlaps(spec.Scratch.Target) {
		return true
	}
	return slices.ContainsFunc(spec.Mounts, func(m sandbox.Mount) bool { return overlaps(m.Target) })
}
