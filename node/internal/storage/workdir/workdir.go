package workdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/storage/blobs"
	"holdfast/sandbox"
)

// Path is where a task finds its inputs and leaves its outputs.
const Path = "/work"

// MinDiskBytes is the smallest working directory on disk.
const MinDiskBytes = 8 << 20

// defaultWorkspaceBytes is a bound, and no reservation: a workspace takes only what it writes.
const defaultWorkspaceBytes = 8 << 30

// maxSpareBytes is the most memory that /tmp leaves to processes when Path is full.
const maxSpareBytes = 32 << 20

// Hook returns the hook that gives an attempt its working directory, and sets
// Attempt.Sandbox.Volume and VolumeLayers.
func Hook(share ShareFunc) attempt.Hook {
	return func(ctx context.Context, a *attempt.Attempt) error { return prepare(ctx, a, share) }
}

// Needed reports whether a task gets Path.
func Needed(spec *fsm.Spec) bool { return spec.DiskBytes > 0 || hasFiles(spec) }

func hasFiles(spec *fsm.Spec) bool {
	named := len(spec.Inputs)+len(spec.Outputs) > 0 || spec.Save != nil
	return named || slices.ContainsFunc(inputSources, func(s InputSource) bool { return s.Applies(spec) })
}

// Bytes returns the size of a task's working directory.
func Bytes(spec *fsm.Spec) int64 {
	return cmp.Or(spec.DiskBytes, int64(spec.Shape.MemoryBytes/2), sandbox.DefaultMemoryBytes/2)
}

// WorkspaceDiskBytes returns the size of a workspace's disk if it asks for none, or 0 if its files are then in memory.
func WorkspaceDiskBytes(state *fsm.State) int64 {
	size := min(defaultWorkspaceBytes, blobs.MaxDisk(state))
	if size < MinDiskBytes {
		return 0
	}
	return size
}

// SizeAdvice describes the working directory to a user who needs a larger one.
func SizeAdvice(spec *fsm.Spec) string {
	what := "working directory"
	if spec.Writable {
		what = "writable root"
	}
	return fmt.Sprintf("the %s holds %.1f MiB; request more with --disk (disk_bytes)", what, float64(Bytes(spec))/(1<<20))
}

func prepare(ctx context.Context, a *attempt.Attempt, share ShareFunc) error {
	for _, link := range a.Spec.Links {
		a.Sandbox.Links = append(a.Sandbox.Links, sandbox.Link{Path: link.Path, Target: path.Join(Path, link.Name)})
	}
	if a.Spec.StdinWithheld {
		if err := withholdStdin(a); err != nil {
			return err
		}
	}
	mounted := Needed(a.Spec)
	if !mounted && a.Spec.StdinBlob == "" || a.Spec.Durable || a.Spec.Save != nil { // those bring their own volumes
		return nil
	}
	var err error
	volume := a.KeptVolume
	if volume == nil {
		if volume, err = newVolume(ctx, a); err != nil {
			return err
		}
		if closeVolume := func() { volume.Close() }; a.Spec.DiskBytes == 0 {
			a.Hold(volume, closeVolume)
		} else {
			a.Defer(closeVolume) // before its space on the disk is given back
		}
	} else if a.Spec.DiskBytes == 0 { // watchSpace has enlarged it
		if err = volume.Resize(Bytes(a.Spec)); err != nil {
			return err
		}
	}
	began := time.Now()
	keys := &keyTable{open: volume.Annex}
	shared := &layers{share: share, keys: keys, copyAll: a.Spec.Workspace != "", tally: client.InputTally{WorkBytes: Bytes(a.Spec)}}
	shared.credentials = watchCredentials(a.Spec)
	defer shared.close()
	err = placeInputs(ctx, a, volume.Root(), false, shared)
	if err == nil {
		err = placeCheckpoint(ctx, a, volume.Root(), shared)
	}
	for _, output := range a.Spec.Outputs {
		if err == nil {
			err = shared.prepareOutput(volume.Root(), output)
		}
	}
	if err == nil {
		err = keys.link(volume.Root())
	}
	switch {
	case blobs.Temporary(err), errors.As(err, new(noSpaceError)), err != nil && ctx.Err() != nil:
		return err
	case errors.Is(err, syscall.ENOSPC):
		return &worker.SpecError{Err: fmt.Errorf("%w: %s", worker.ErrNoSpace, SizeAdvice(a.Spec))}
	case errors.Is(err, fs.ErrExist):
		return &worker.SpecError{Err: fmt.Errorf("%w: inputs may not overwrite each other, so rename one", err)}
	case err != nil:
		return &worker.SpecError{Err: err}
	}
	if a.Spec.DiskBytes == 0 {
		shareMemory(a, volume, mounted)
	}
	if a.Spec.Writable {
		a.Sandbox.Overlay = &sandbox.Overlay{Volume: volume}
		if a.Spec.Runtime != "" { // otherwise only root could write there
			a.Sandbox.Overlay.Dirs = []string{Path}
		}
		if !hasFiles(a.Spec) { // the disk is for the root alone, and the image's working directory applies
			return watchSpace(a, volume)
		}
	}
	if mounted {
		a.Sandbox.Volume = volume
		a.Sandbox.WorkDir = cmp.Or(a.Spec.WorkDir, Path)
		if err := watchSpace(a, volume); err != nil {
			return err
		}
		prepared := time.Now()
		a.OnFinish(func(ctx context.Context, exit *worker.Exit) {
			a.StopTimeout()
			warning := keys.replaceLinks(volume.Files(), a.Spec)
			if warning != "" {
				addNote(exit, warning)
			}
			storeOutputs(ctx, a, volume.Files(), Bytes(a.Spec)+shared.bytes, shared.credentials, began, prepared, exit)
		})
	}
	return nil
}

// shareMemory fits a volume in memory, and /tmp beside it, into the attempt's limit.
func shareMemory(a *attempt.Attempt, volume *sandbox.Volume, mounted bool) {
	limits := &a.Sandbox.Limits
	total := cmp.Or(limits.MemoryBytes, sandbox.DefaultMemoryBytes)
	// The kernel charges the inputs' memory to this process, which wrote them.
	used, _ := volume.Used()
	limits.MemoryBytes = max(total-used>>20<<20, sandbox.MinMemoryBytes)
	if mounted { // with both directories full, a shell must still be able to run rm
		limits.TmpBytes = min(limits.MemoryBytes/2, total/2-min(total/8, maxSpareBytes))
	}
}

// marginsToSpare is how many margins must fit on the node's disk for a volume to get one.
const marginsToSpare = 32

func newVolume(ctx context.Context, a *attempt.Attempt) (*sandbox.Volume, error) {
	size := Bytes(a.Spec)
	if a.Spec.DiskBytes == 0 {
		return sandbox.NewMemoryVolume(Path, size)
	}
	var volume *sandbox.Volume
	var margin int64
	// The scheduler does not count a margin, so it is left out where others could miss its space.
	if a.FailsAtLimits() && a.Host.Disk.Spare() > size+marginsToSpare*sandbox.DiskMarginBytes {
		margin = sandbox.DiskMarginBytes
	}
	release, err := a.Host.Disk.Reserve(size+margin, func() (err error) {
		volume, err = sandbox.NewDiskVolumeWithMargin(ctx, Path, a.Host.DataDir, size, margin)
		return err
	})
	if err == nil {
		a.Defer(release)
		return volume, nil
	}
	// Another attempt may find space, unless the scheduler cannot count this task's
	// disk and not even an idle node would have enough.
	usage, _ := a.Host.Disk.Measure()
	final := !errors.Is(err, syscall.ENOSPC) || a.Spec.Shape.DiskBytes == 0 && size > usage.TaskBytes
	if final {
		return nil, &worker.SpecError{Err: fmt.Errorf("create the working directory on disk: %w", err)}
	}
	return nil, diskOutage("its node has no space for its working directory: %v", err)
}
