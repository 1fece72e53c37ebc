package workdir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"holdfast/client/blob"
	"holdfast/node/internal/storage/workcopy/savefile"
)

// This file is for fsm.Spec.FreshOutputs.

// ClearOutputs removes the files that a save has in some outputs from a task's copy of it, and keeps the
// directories. upper is the working directory in the copy's volume, and the layers stay as they are.
func ClearOutputs(ctx context.Context, upper *os.Root, layerDirs, declared []string) error {
	below := openSaveLayers(layerDirs)
	defer below.close()
	readlink := readlinkIn(slices.Concat([]*os.Root{upper}, below.roots))
	outputs := make([]savefile.Output, len(declared))
	for i, name := range declared {
		var err error
		if outputs[i], err = savefile.LocateOutput(name, readlink); err != nil {
			return err
		}
		if outputs[i].Top == "." && !blob.IsPattern(name) {
			return fmt.Errorf("fresh_outputs would remove every file, because the output %.100q leads to %s", name, Path)
		}
	}
	err := eachOutputFile(ctx, upper, outputs, func(name string, entry fs.DirEntry) error {
		isWhiteout := entry.Type()&fs.ModeCharDevice != 0
		if isWhiteout {
			return nil
		}
		return upper.Remove(name)
	})
	if err != nil {
		return err
	}
	for _, layer := range below.roots {
		err := eachOutputFile(ctx, layer, outputs, func(name string, _ fs.DirEntry) error { return hideFile(upper, layer, name) })
		if err != nil {
			return err
		}
	}
	return nil
}

// readlinkIn reads each link in the first of some layers that has its name.
func readlinkIn(roots []*os.Root) func(name string) (string, error) {
	return func(name string) (string, error) {
		for _, root := range roots {
			if _, err := root.Lstat(name); err == nil {
				return root.Readlink(name)
			}
		}
		return "", fs.ErrNotExist
	}
}

// eachOutputFile visits what belongs to some outputs, except directories. It follows no link.
func eachOutputFile(ctx context.Context, root *os.Root, outputs []savefile.Output, visit func(string, fs.DirEntry) error) error {
	return fs.WalkDir(blob.FS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		isNear := func(o savefile.Output) bool { return blob.Within(name, o.Top) || blob.Within(o.Top, name) }
		has := func(o savefile.Output) bool { return o.Has(name) }
		switch {
		case entry.IsDir() && !slices.ContainsFunc(outputs, isNear):
			return fs.SkipDir
		case !entry.IsDir() && slices.ContainsFunc(outputs, has):
			return visit(name, entry)
		}
		return nil
	})
}

// hideFile is whiteOut, but the directories that it creates have the modes of the layer's, which they hide.
func hideFile(upper, layer *os.Root, name string) error {
	visible, err := copyUpDir(upper, layer, path.Dir(name))
	if err != nil || !visible {
		return err
	}
	return whiteOut(upper, name)
}

// copyUpDir reports false if the upper layer hides a directory already.
func copyUpDir(upper, layer *os.Root, dir string) (visible bool, _ error) {
	if dir == "." {
		return true, nil
	}
	if visible, err := copyUpDir(upper, layer, path.Dir(dir)); err != nil || !visible {
		return false, err
	}
	if info, err := upper.Lstat(dir); err == nil {
		return info.IsDir(), nil
	}
	info, err := layer.Lstat(dir)
	if err != nil {
		return false, err
	}
	if err := upper.Mkdir(dir, 0o700); err != nil {
		return false, err
	}
	return true, upper.Chmod(dir, info.Mode())
}
