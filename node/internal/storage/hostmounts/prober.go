package hostmounts

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"holdfast/client/blob"
	"holdfast/node/internal/lib/outcome"
	"holdfast/sandbox/cgroup"
)

const (
	// hungAfter is long for a file server.
	hungAfter = 2 * time.Second
	// maxProbes bounds the threads that can be stuck.
	maxProbes = 64
)

// Responding has a mount point as its subject.
var Responding = outcome.Define(outcome.Activity{
	Code:    "mount_hung",
	Summary: "A file system that tasks mount{subjects} does not respond on {nodes}. Those tasks wait, or start without it if it only lies below their mounts.",
	Next:    "Bring its file server or FUSE process back, or unmount it with 'umount -f' or 'umount -l' and mount it again. The tasks then go on.",
})

var errHung = errors.New("does not respond")

// mount is one of the host's. The ID tells it from an earlier one at the same point.
type mount struct {
	id    int
	point string

	automount bool // a probe would trigger it
}

// Prober finds out whether file systems respond.
type Prober struct {
	outcomes *outcome.Tracker
	touch    func(path string) (missing bool) // may hang
	expected *expected                        // nil in that of Submounts

	mu       sync.Mutex
	inFlight map[mount]*probe
}

type probe struct {
	path       string
	done, hung chan struct{}
	missing    bool // once it is done
}

func newProber(outcomes *outcome.Tracker) *Prober {
	return &Prober{outcomes: outcomes, touch: touch, inFlight: map[mount]*probe{}}
}

// touch makes the calls that starting a sandbox makes. statfs is never served from a cache.
// Other errors than a missing path are left to that start, which explains them.
func touch(path string) (missing bool) {
	// O_DIRECTORY triggers an automount.
	how := &unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS}
	fd, err := unix.Openat2(unix.AT_FDCWD, path, how)
	if errors.Is(err, unix.ENOTDIR) {
		how.Flags &^= unix.O_DIRECTORY
		fd, err = unix.Openat2(unix.AT_FDCWD, path, how)
	}
	if err != nil {
		return errors.Is(err, unix.ENOENT)
	}
	defer unix.Close(fd)
	_ = unix.Fstat(fd, new(unix.Stat_t))
	_ = unix.Fstatfs(fd, new(unix.Statfs_t))
	return false
}

// hostMounts lists the mounts without a call into any of them. If that fails, all paths count as one.
func hostMounts() (mounts []mount) {
	infos, _ := procfs.GetMounts()
	for _, info := range infos {
		mounts = append(mounts, mount{info.MountID, cgroup.Unescape(info.MountPoint), info.FSType == "autofs"})
	}
	return mounts
}

// mountOf returns the deepest mount that holds a path, and of several there the topmost.
func mountOf(path string, mounts []mount) mount {
	found := mount{point: "/"}
	for _, m := range mounts {
		holds := m.point == "/" || blob.Within(path, m.point)
		if holds && len(m.point) >= len(found.point) {
			found = m
		}
	}
	return found
}

// check returns nil once a path has responded, and otherwise errHung or the context's error.
func (p *Prober) check(ctx context.Context, m mount, path string) error {
	_, err := p.lookUp(ctx, m, path)
	return err
}

// lookUp is check, and also reports whether the path does not exist.
func (p *Prober) lookUp(ctx context.Context, m mount, path string) (missing bool, _ error) {
	for {
		current := p.join(m, path)
		if current == nil {
			return false, errHung
		}
		select {
		case <-current.done:
		case <-current.hung:
			return false, errHung
		case <-ctx.Done():
			return false, ctx.Err()
		}
		if current.path == path {
			return current.missing, nil
		}
	}
}

// join returns a mount's probe, and starts one for the path if there is none. It returns
// nil if too many are stuck.
func (p *Prober) join(m mount, path string) *probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.inFlight[m] == nil && len(p.inFlight) < maxProbes {
		p.inFlight[m] = &probe{path: path, done: make(chan struct{}), hung: make(chan struct{})}
		go p.run(m, p.inFlight[m])
	}
	return p.inFlight[m]
}

func (p *Prober) run(m mount, current *probe) {
	overdue := time.AfterFunc(hungAfter, func() {
		p.outcomes.Report(Responding, m.point, fmt.Errorf("%s %w", m.point, errHung))
		close(current.hung)
	})
	current.missing = p.touch(current.path)
	if inTime := overdue.Stop(); !inTime {
		<-current.hung
	}
	p.outcomes.Report(Responding, m.point, nil)
	p.mu.Lock()
	delete(p.inFlight, m)
	p.mu.Unlock()
	close(current.done)
}
