package workdir

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/storage/workcopy/copystore"
	"holdfast/sandbox"
)

// This file is for a task that starts from a save. Its working directory is a part of
// Attempt.Sandbox.Overlay, which package workspace fills.

// NewVolume returns an empty volume of the task's size, which the caller must close.
func NewVolume(ctx context.Context, a *attempt.Attempt) (*sandbox.Volume, error) {
	return newVolume(ctx, a)
}

// FillCopy puts a task's inputs into upper, the working directory in the volume of a copy, and
// has its outputs stored when it ends.
func FillCopy(ctx context.Context, a *attempt.Attempt, share ShareFunc, files *copystore.Copy, upper *os.Root) error {
	began := time.Now()
	overlay := files.Overlay()
	credentials := watchCredentials(a.Spec)
	if err := placeInputs(ctx, a, upper, true, &layers{share: share, copyAll: true, credentials: credentials}); err != nil {
		return err
	}
	wanted := slices.Clone(a.Spec.Outputs)
	if below, ok := strings.CutPrefix(a.Spec.WorkDir, Path+"/"); ok {
		wanted = append(wanted, below+"/")
	}
	prepareOver(upper, overlay.Layers, wanted)

	_, layerBytes := files.BaseLayer()
	if err := watchSpace(a, overlay.Volume); err != nil {
		return err
	}
	prepared := time.Now()
	a.OnFinish(func(ctx context.Context, exit *worker.Exit) {
		if len(a.Spec.Outputs) == 0 {
			return
		}
		dir, err := overlay.Volume.Merged().OpenRoot(Path[1:])
		if err != nil { // in a writable root, the command can remove it
			addNote(exit, notStoredNote+err.Error())
			if exit.Code == 0 {
				withholdSuccess(a, err, exit)
			}
			return
		}
		a.Defer(func() { dir.Close() })
		storeOutputs(ctx, a, dir, Bytes(a.Spec)+layerBytes, credentials, began, prepared, exit)
	})
	return nil
}

// prepareOver is prepareOutput over the layers of a save.
func prepareOver(upper *os.Root, layerDirs, outputs []string) {
	below := openSaveLayers(layerDirs)
	defer below.close()
	for _, output := range outputs {
		_ = below.prepareOutput(upper, output) // what the save has in its way stays, and the command meets that
	}
}

// openSaveLayers opens the working directory in the layers of a save.
func openSaveLayers(layerDirs []string) *layers {
	below := new(layers)
	for _, dir := range layerDirs {
		if root, err := openWorkDirOf(dir); err == nil { // a save may lack it
			below.roots = append(below.roots, root)
		}
	}
	return below
}

// openWorkDirOf does not follow a link that a save has in the place of Path.
func openWorkDirOf(layer string) (*os.Root, error) {
	name := filepath.Join(layer, Path)
	if info, err := os.Lstat(name); err != nil || !info.IsDir() {
		return nil, os.ErrNotExist
	}
	return os.OpenRoot(name)
}
