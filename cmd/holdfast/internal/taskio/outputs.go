package taskio

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/jpillora/backoff"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/download"
	"holdfast/internal/units"
)

// copyBack downloads the outputs of a task that run has followed to its end.
func copyBack(ctx context.Context, a *cli.App, cl *client.Client, t *client.Task, spec client.TaskSpec) error {
	if len(spec.Outputs) == 0 {
		return nil
	}
	if spec.OutputTo != "" && t.State == "succeeded" {
		a.Note("the outputs are in %s", cli.Clean(strings.TrimSuffix(spec.OutputTo, "/")+"/"))
		return nil
	}
	if t.State == "cancelled" { // the command may still be writing a checkpoint
		a.Note("to get any outputs that task %s left: holdfast files %s --to DIR", t.ID, t.ID)
		return nil
	}
	found, err := cl.Outputs(ctx, t.ID)
	if archive, ok := found[t.ID]; ok && t.State != "succeeded" {
		copyAside(ctx, a, cl, t.ID, archive, &spec)
	} else if ok {
		_, err = downloadOutputs(ctx, a, cl, archive, &spec, ".")
	} else if err == nil {
		err = errors.New("they have expired")
	}
	if err != nil && t.State == "succeeded" {
		return fmt.Errorf("copy back the outputs of task %s: %w\nTry: holdfast files %s --to DIR", t.ID, err, t.ID)
	}
	return nil
}

const (
	// maxAsideBytes keeps a failed training from filling the user's disk.
	maxAsideBytes = 1 << 30
	maxAsideDirs  = 100
)

// copyAside downloads the outputs of a failed task into a new directory, where they neither
// replace good ones nor pass for them. That is hidden from test runners, git and uploads.
// A failure of the download does not change the exit code.
func copyAside(ctx context.Context, a *cli.App, cl *client.Client, id string, archive client.Blob, spec *client.TaskSpec) {
	if archive.Size <= maxAsideBytes && spec.OutputTo == "" && filepath.IsLocal(id) {
		dir, err := downloadAside(ctx, a, cl, filepath.Join(client.FailedDir, id), archive, spec)
		if err == nil && dir != "" {
			a.Note("the outputs that task %s left are in %s", id, dir)
		}
		if err == nil {
			return
		}
		a.Warn("cannot copy the outputs of task %s: %v", id, err)
	}
	a.Note("to get the outputs that task %s left: holdfast files %s --to DIR", id, id)
}

// downloadAside returns the directory that it has made, or "" if there are no files.
func downloadAside(ctx context.Context, a *cli.App, cl *client.Client, name string, archive client.Blob, spec *client.TaskSpec) (dir string, err error) {
	if os.Mkdir(client.FailedDir, 0o777) == nil { // the next step reports a failure
		_ = os.WriteFile(filepath.Join(client.FailedDir, ".gitignore"), []byte("*\n"), 0o666)
	}
	dir, err = name, os.Mkdir(name, 0o777)
	for n := 2; errors.Is(err, fs.ErrExist) && n <= maxAsideDirs; n++ { // as from another cluster's task with this ID
		dir = fmt.Sprintf("%s-%d", name, n)
		err = os.Mkdir(dir, 0o777)
	}
	if err != nil {
		return "", err
	}
	got, err := Download(ctx, a, cl, archive, client.GangOutputs(spec.Outputs, spec.Gang), dir)
	if err != nil || got.Files == 0 {
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	return dir, nil
}

// OutputFiles is the files command for a task with declared outputs.
func OutputFiles(ctx context.Context, a *cli.App, cl *client.Client, t *client.Task, attempt int, to string) error {
	if attempt != 0 && attempt != t.Attempt {
		return cli.Usagef("only the outputs of the latest attempt (%d) are stored", t.Attempt)
	}
	if err := AwaitStop(ctx, a, cl, t); err != nil {
		return err
	}
	found, err := cl.Outputs(ctx, t.ID)
	archive, ok := found[t.ID]
	switch {
	case err != nil:
		return err
	case !ok && t.MemberOf != "":
		return fmt.Errorf("task %s is a member of a gang, and member 0 has the outputs of all: holdfast files %s --to DIR", t.ID, cli.Clean(t.MemberOf))
	case !ok && !t.Terminal():
		return fmt.Errorf("task %s is still %s: holdfast wait %s", t.ID, t.State, t.ID)
	case !ok:
		return fmt.Errorf("task %s has no stored outputs: it made none, or they have expired or were temporary", t.ID)
	}
	if t.State == "succeeded" && t.Result != nil && t.Result.Message != "" {
		a.Warn("task %s: %s", t.ID, cli.Clean(t.Result.Message))
	} else if t.State != "succeeded" {
		a.Warn("task %s did not succeed, so its outputs may be incomplete: %s", t.ID, cli.Clean(Ending(t)))
	}
	if to == "" {
		r, err := cl.OpenBlob(ctx, archive)
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = io.Copy(a.Out, r)
		return err
	}
	got, err := downloadOutputs(ctx, a, cl, archive, t.Spec, to)
	if err != nil {
		return fmt.Errorf("download the outputs of task %s into %s: %w", t.ID, to, err)
	}
	return a.Emit(map[string]any{"folder": to, "files": got.Files, "bytes": got.Bytes}, func() {
		a.Say("%s: %d files, %s", to, got.Files, units.FormatSize(got.Bytes))
	})
}

// AwaitStop waits until a cancelled task has stored its outputs.
func AwaitStop(ctx context.Context, a *cli.App, cl *client.Client, t *client.Task) (err error) {
	if t.Stopping {
		a.Note("waiting for task %s to stop", t.ID)
	}
	pause := backoff.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}
	for err == nil && t.Stopping {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause.Duration()):
		}
		t, err = cl.Get(ThroughOutages(ctx, a), t.ID)
	}
	return err
}

func Download(ctx context.Context, a *cli.App, cl *client.Client, archive client.Blob, outputs []string, dir string) (blob.Stats, error) {
	meter := DownloadMeter(a, archive.Size)
	defer meter.Clear()
	return download.Extractor{Progress: meter}.Download(ctx, cl, archive, outputs, dir)
}

// Meter shows one progress bar for any number of downloads.
type Meter struct {
	*cli.Progress
	mu          sync.Mutex
	done, Total int64
}

func DownloadMeter(a *cli.App, total int64) *Meter {
	return &Meter{Progress: a.Progress("downloading"), Total: total}
}

func (m *Meter) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done += int64(len(p))
	m.Bytes(m.done, m.Total)
	return len(p), nil
}
