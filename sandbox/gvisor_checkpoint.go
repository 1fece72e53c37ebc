package sandbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Checkpoint implements Checkpointer.
func (g *Guest) Checkpoint(ctx context.Context, dir string) (resume func(), err error) {
	if g.spec.Scratch != nil {
		return nil, errors.New("a scratch directory is in no save, and its processes may depend on it")
	}
	if g.spec.Build {
		return nil, errors.New("the mounts of a build's step are in no save")
	}
	if g.spec.Docker {
		return nil, errRunsDocker
	}
	image, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer image.Close()
	if err := g.limit(true); err != nil {
		return nil, err
	}
	if err := g.checkRestorable(ctx); err != nil { // with the boost, since the agent must respond
		return nil, errors.Join(err, g.limit(false))
	}
	if err := g.pause(); err != nil {
		return nil, err
	}
	if err := g.writeImage(ctx, image); err != nil {
		g.resume()
		return nil, err
	}
	return g.resume, nil
}

// pause is never interrupted: gVisor would stop the processes, and then refuse to resume them.
// One that is late is undone when it ends.
func (g *Guest) pause() error {
	paused := make(chan error, 1)
	go func() { paused <- g.runsc(g.alive, runscCommand(nil, "pause")) }()
	select {
	case err := <-paused:
		if err != nil {
			g.resume()
		}
		return err
	case <-time.After(startTimeout):
	}
	go func() {
		<-paused
		g.resume()
	}()
	return fmt.Errorf("its processes did not pause within %v: one may be waiting for a mount that hangs", startTimeout)
}

// writeImage saves a paused guest into a directory.
func (g *Guest) writeImage(ctx context.Context, image *os.File) error {
	if err := g.checkSaveFits(); err != nil {
		return err
	}
	saved := g.stamp()
	var err error
	if saved.Connections, err = g.connections(); err != nil {
		return fmt.Errorf("list the sandbox's connections: %w", err)
	}
	text, _ := json.Marshal(saved) // it has only strings, numbers and addresses
	if err := os.WriteFile(filepath.Join(image.Name(), stampFile), text, 0o600); err != nil {
		return err
	}
	// Without --leave-running, a failure would end the guest.
	return g.runsc(ctx, runscCommand(image, "checkpoint", "--leave-running", imagePath))
}

const (
	// saveBytes is what gVisor needs to encode the state of an ordinary guest.
	saveBytes = 16 << 20
	// gVisor reads each deleted file that is still open into its heap, and encodes that into a
	// buffer that grows. It was measured to take 4.7 times the file's size.
	deletedFileCopies = 6
)

// checkSaveFits refuses a checkpoint during which the host would kill the guest for its memory.
func (g *Guest) checkSaveFits() error {
	deleted, err := deletedOpenBytes(g.kernelPID)
	if err != nil {
		return fmt.Errorf("list the sandbox's open files: %w", err)
	}
	spare := g.hostMemoryLimit() - g.Load().MemoryBytes() - saveBytes
	switch {
	case spare < 0:
		return errors.New("it has too little free memory to be saved: end some processes, or raise its memory limit")
	case deleted > spare/deletedFileCopies:
		return fmt.Errorf("its processes hold %d MiB of deleted files open, and its free memory can save only %d MiB: close them, or raise its memory limit",
			deleted>>20, spare/deletedFileCopies>>20)
	}
	return nil
}

// deletedOpenBytes returns the size of the deleted files that gVisor's kernel has open for its guest.
func deletedOpenBytes(pid int) (int64, error) {
	const hugeBytes = 1 << 40 // keeps the sum of sparse files, which count whole, from overflowing
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	type file struct{ device, inode uint64 }
	counted := map[file]bool{}
	var total int64
	for _, entry := range entries {
		link := dir + entry.Name()
		var st unix.Stat_t
		if unix.Stat(link, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG || counted[file{st.Dev, st.Ino}] {
			continue
		}
		// The name tells, because a deleted file may have other links. It can be too long to read.
		name, _ := os.Readlink(link)
		deleted := strings.HasSuffix(name, " (deleted)") || st.Nlink == 0
		if deleted && !isMemoryFile(link) {
			counted[file{st.Dev, st.Ino}] = true
			total += min(st.Size, hugeBytes)
		}
	}
	return total, nil
}

// isMemoryFile recognizes gVisor's own files, such as the guest's memory.
func isMemoryFile(name string) bool {
	var st unix.Statfs_t
	return unix.Statfs(name, &st) == nil && st.Type == unix.TMPFS_MAGIC
}

// resumeTimeout covers the rest of a checkpoint that was given up.
const resumeTimeout = 5 * time.Minute

func (g *Guest) resume() {
	ctx, cancel := context.WithTimeout(g.alive, resumeTimeout)
	defer cancel()
	err := errors.Join(g.limit(false), g.runsc(ctx, runscCommand(nil, "resume")))
	if err != nil && g.alive.Err() == nil {
		g.runtime.machine.log.Warn("a sandbox may not have resumed after a checkpoint", "sandbox", g.spec.ID, "error", err)
	}
}
