package taskio

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/download"
)

func IsSingleTask(j *client.Job) bool { return len(j.Steps) == 1 && j.Steps[0].Task != "" }

// IsOutage reports whether a call failed for lack of a node or a leader.
func IsOutage(err error) bool {
	return client.IsUnavailable(err) && !client.HasCode(err, client.CodeWorkerSilent) && !errors.Is(err, client.ErrUntrusted)
}

// Persist repeats a call about a task or job for as long as the cluster is away. A
// cluster that was never reached is taken for a wrong address, and HOLDFAST_ATTEMPTS
// stays a limit.
func Persist[T any](ctx context.Context, a *cli.App, id string, call func() (T, error)) (T, error) {
	for {
		result, err := call()
		NoteReached(a, err)
		if limit, _ := a.Attempts(); !IsOutage(err) || limit > 0 || !a.Reached.Load() {
			return result, err
		}
		if !a.ToldOutage.Swap(true) {
			a.Warn("the cluster does not respond; still trying. %s continues; to come back to it later: holdfast attach %[1]s", id)
		}
		select {
		case <-ctx.Done():
			return result, err
		case <-time.After(time.Second):
		}
	}
}

// NoteReached notes that the cluster exists, if a call's outcome shows that.
func NoteReached(a *cli.App, err error) {
	if failed, ok := errors.AsType[*client.CallError](err); err == nil || ok && failed.Unsure {
		a.Reached.Store(true)
	}
}

// CheckOutputPlaces finds, before the work starts, what would keep outputs from being copied here.
func CheckOutputPlaces(outputs []string) error {
	for _, output := range outputs {
		parts, name := strings.Split(output, "/"), ""
		for i := 0; i < len(parts)-1 && blob.ValidName(parts[i]) && !blob.IsPattern(parts[i]); i++ {
			name = filepath.Join(name, parts[i])
			if info, err := os.Lstat(name); err == nil && !info.IsDir() && !download.LinksToDir(name) {
				return cli.Exit(cli.ExitUsage, fmt.Errorf("--output %q: %q is here already and is no directory: move it away", output, name))
			}
		}
	}
	return nil
}
