package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"holdfast/client"
	"holdfast/client/blob"
)

// copyBack downloads the outputs of a task that run has followed to its end.
func (a *app) copyBack(ctx context.Context, cl *client.Client, t *client.Task, outputs []string) error {
	if len(outputs) == 0 {
		return nil
	}
	found, err := cl.Outputs(ctx, t.ID)
	if archive, ok := found[t.ID]; ok && t.State != "succeeded" {
		// Partial results must not replace good ones.
		a.note("to get the outputs that task %s left: holdfast files %s --to DIR", t.ID, t.ID)
	} else if ok {
		_, err = a.download(ctx, cl, archive, outputs, ".")
	} else if err == nil {
		err = errors.New("they have expired")
	}
	if err != nil && t.State == "succeeded" {
		return fmt.Errorf("copy back the outputs of task %s: %w\nTry: holdfast files %s --to DIR", t.ID, err, t.ID)
	}
	return nil
}

// outputFiles is the files command for a task with declared outputs.
func (a *app) outputFiles(ctx context.Context, cl *client.Client, t *client.Task, attempt int, to string) error {
	if attempt != 0 && attempt != t.Attempt {
		return usagef("only the outputs of the latest attempt (%d) are stored", t.Attempt)
	}
	found, err := cl.Outputs(ctx, t.ID)
	archive, ok := found[t.ID]
	switch {
	case err != nil:
		return err
	case !ok && !t.Terminal():
		return fmt.Errorf("task %s is still %s: holdfast wait %s", t.ID, t.State, t.ID)
	case !ok:
		return fmt.Errorf("task %s has no stored outputs: it made none, or they have expired", t.ID)
	case to == "":
		r, err := cl.OpenBlob(ctx, archive)
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = io.Copy(a.out, r)
		return err
	}
	got, err := a.download(ctx, cl, archive, t.Spec.Outputs, to)
	if err != nil {
		return fmt.Errorf("download the outputs of task %s into %s: %w", t.ID, to, err)
	}
	return a.emit(map[string]any{"folder": to, "files": got.Files, "bytes": got.Bytes}, func() {
		a.say("%s: %d files, %s", to, got.Files, size(got.Bytes))
	})
}

func (a *app) download(ctx context.Context, cl *client.Client, archive client.Blob, outputs []string, dir string) (blob.Stats, error) {
	meter := a.downloadMeter(archive.Size)
	defer meter.clear()
	return meter.download(ctx, cl, archive, outputs, dir)
}

// download extracts an archive into dir, replacing files of the same names. It
// changes nothing until the whole archive has arrived and is within outputs.
func (m *downloadMeter) download(ctx context.Context, cl *client.Client, archive client.Blob, outputs []string, dir string) (got blob.Stats, err error) {
	r, err := cl.OpenBlob(ctx, archive)
	if err != nil {
		return got, err
	}
	defer r.Close()
	if _, err := os.Stat(dir); err != nil {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return got, err
		}
		defer os.Remove(dir) // only if it stays empty
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return got, err
	}
	defer root.Close()
	name := ".holdfast-" + rand.Text()
	if err := root.Mkdir(name, 0o700); err != nil {
		return got, err
	}
	defer root.RemoveAll(name)
	staging, err := root.OpenRoot(name)
	if err != nil {
		return got, err
	}
	defer staging.Close()
	limits := blob.ExtractOptions{MaxBytes: archive.Size}
	for _, output := range outputs {
		limits.Paths = append(limits.Paths, path.Clean(output))
	}
	if got, err = blob.Extract(staging, io.TeeReader(r, m), limits); err != nil {
		return got, err
	}
	moves, err := planMerge(staging, root)
	for i := 0; err == nil && i < len(moves); i++ {
		err = root.Rename(path.Join(name, moves[i]), moves[i])
	}
	return got, err
}

// planMerge lists the entries to move so that to has everything in from.
func planMerge(from, to *os.Root) (moves []string, err error) {
	err = fs.WalkDir(from.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		old, err := to.Lstat(name)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case old.IsDir() != entry.IsDir():
			return fmt.Errorf("%q is in the way: a file or link cannot replace a directory, or the reverse", name)
		case old.IsDir():
			return nil
		}
		if moves = append(moves, name); entry.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	return moves, err
}

// downloadMeter shows one progress bar for any number of downloads.
type downloadMeter struct {
	*progress
	done, total int64
}

func (a *app) downloadMeter(total int64) *downloadMeter {
	return &downloadMeter{progress: a.progress("downloading"), total: total}
}

func (m *downloadMeter) Write(p []byte) (int, error) {
	m.done += int64(len(p))
	m.bytes(m.done, m.total)
	return len(p), nil
}
