package sandbox

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"
)

// Checkpoint implements Checkpointer.
func (g *Guest) Checkpoint(ctx context.Context, dir string) (resume func(), err error) {
	if g.spec.Scratch != nil {
		return nil, errors.New("a scratch directory is in no save, and its processes may depend on it")
	}
	text, _ := json.Marshal(g.stamp()) // it has only strings and numbers
	if err := os.WriteFile(filepath.Join(dir, stampFile), text, 0o600); err != nil {
		return nil, err
	}
	image, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer image.Close()
	if err := g.limit(true); err != nil {
		return nil, err
	}
	// An interrupted pause could take effect after the resume.
	pausing, cancel := context.WithTimeout(g.alive, startPatience)
	defer cancel()
	if err = g.runsc(pausing, runscCommand(nil, "pause")); err == nil {
		// Without --leave-running, a failure would end the guest.
		err = g.runsc(ctx, runscCommand(image, "checkpoint", "--leave-running", imagePath))
	}
	if err != nil {
		g.resume()
		return nil, err
	}
	return g.resume, nil
}

// resumeTimeout covers the rest of a checkpoint that was given up.
const resumeTimeout = 5 * time.Minute

func (g *Guest) resume() {
	ctx, cancel := context.WithTimeout(g.alive, resumeTimeout)
	defer cancel()
	err := errors.Join(g.limit(false), g.runsc(ctx, runscCommand(nil, "resume")))
	if err != nil && g.alive.Err() == nil {
		g.runtime.rt.log.Warn("a sandbox may not have resumed after a checkpoint", "sandbox", g.spec.ID, "error", err)
	}
}
