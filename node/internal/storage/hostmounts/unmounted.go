package hostmounts

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/atomicfile"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/outcome"
	"holdfast/sandbox"
	"holdfast/sandbox/cgroup"
)

// The mount point of a share that is not mounted looks like an empty share. So a node
// expects a file system wherever fstab has one, and wherever it has seen one.

const (
	// recordFile, in the data directory, has a mount point in each line, quoted as in Go.
	recordFile = "mount-points"
	// maxRecorded bounds it. Beyond that, only fstab tells of further shares.
	maxRecorded = 1024
	// checkOfferedEvery is how soon the status follows a mount or an unmount.
	checkOfferedEvery = 10 * time.Second
)

// Mounted has a mount point as its subject.
var Mounted = outcome.Define(outcome.Activity{
	Code:    "mount_missing",
	Summary: "A file system that tasks use{subjects} is not mounted on {nodes}. Those tasks wait, or run on other nodes.",
	Next:    "Mount it. If the bare directory is what tasks should get, delete its line from the file that the error names.",
	Expiry:  5 * time.Minute, // for one that holds no offered path, and that no task asks for any more
})

// expected knows where the host should have file systems.
type expected struct {
	fstab, record string
	outcomes      *outcome.Tracker

	mu sync.Mutex // for the record
}

// absence is a file system that is not mounted.
type absence struct {
	point  string
	source string // the file that tells of it
}

func (a absence) Error() string {
	return fmt.Sprintf("%s is not mounted, although %s lists it", a.point, a.source)
}

// absent returns what should be mounted and is not. It first records the mounts that hold some paths.
func (e *expected) absent(paths []string, mounts []mount) (absent []absence, err error) {
	if len(mounts) == 0 {
		return nil, errors.New("cannot list the host's mounts")
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	recorded, err := e.remember(paths, mounts)
	var points []string
	for _, list := range []struct {
		file   string
		points []string
	}{{e.fstab, e.inFstab()}, {e.record, recorded}} {
		for _, point := range list.points {
			if holder := mountOf(point, mounts); holder.point != point && !holder.automount {
				absent = append(absent, absence{point, list.file})
				points = append(points, point)
			}
		}
	}
	e.outcomes.Retain(Mounted, points...)
	return absent, err
}

// inFstab leaves out what is mounted only by hand.
func (e *expected) inFstab() (points []string) {
	text, _ := os.ReadFile(e.fstab) // a container has none
	for line := range strings.Lines(string(text)) {
		f := append(strings.Fields(line), "", "", "", "") // source, point, type, options
		if !strings.HasPrefix(f[0], "#") && path.IsAbs(f[1]) && !slices.Contains(strings.Split(f[3], ","), "noauto") {
			points = append(points, path.Clean(cgroup.Unescape(f[1])))
		}
	}
	return points
}

// remember adds to the record, and returns it. It reads the file each time, since the operator edits it.
func (e *expected) remember(paths []string, mounts []mount) (points []string, _ error) {
	text, err := os.ReadFile(e.record)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		if point, err := strconv.Unquote(strings.TrimSpace(line)); err == nil && path.IsAbs(point) {
			points = append(points, point)
		}
	}
	known := len(points)
	for _, p := range paths {
		if point := mountOf(p, mounts).point; point != "/" && !slices.Contains(points, point) && len(points) < maxRecorded {
			points = append(points, point)
		}
	}
	if len(points) == known {
		return points, nil
	}
	text = nil
	for _, point := range points {
		text = fmt.Appendf(text, "%q\n", point)
	}
	return points, atomicfile.WriteFile(e.record, text)
}

// holding reports those of some absent file systems that would hold a path, and returns them.
func (e *expected) holding(absent []absence, paths []string, mounts []mount) (missing []absence) {
	for _, a := range absent {
		holds := func(p string) bool { return blob.Within(p, a.point) && len(mountOf(p, mounts).point) < len(a.point) }
		if slices.ContainsFunc(paths, holds) {
			missing = append(missing, a)
			e.outcomes.Report(Mounted, a.point, a)
		}
	}
	return missing
}

// checkOffered records the file systems of the offered paths, and has the status name those that are gone.
func (e *expected) checkOffered(offered []string, mounts []mount) error {
	absent, err := e.absent(offered, mounts)
	e.holding(absent, offered, mounts)
	return err
}

// require returns an *attempt.Outage if the file system of a path is not mounted, and otherwise what else is not.
func (e *expected) require(paths []string, mounts []mount) ([]absence, error) {
	absent, _ := e.absent(paths, mounts) // a full disk must not stop tasks, and checkOffered reports it
	missing := e.holding(absent, paths, mounts)
	if len(missing) == 0 {
		return absent, nil
	}
	point := missing[0].point
	return nil, &attempt.Outage{WaitReason: client.WaitReason{Code: client.WaitMount, Subject: point, Text: point + " is not mounted on its node"}}
}

// guardOffers requires the paths that the node's configuration offers to a job. A file system that
// only lies below them, or in an offered root, is closed instead: most jobs do not need it.
func (e *expected) guardOffers(spec *sandbox.Spec, configured []string, mounts []mount) error {
	open := openOffers(spec)
	named := slices.DeleteFunc(slices.Clone(open), func(dir string) bool { return !slices.Contains(configured, dir) })
	absent, err := e.require(named, mounts)
	for _, a := range absent {
		if !slices.ContainsFunc(open, func(dir string) bool { return blob.Within(a.point, dir) }) {
			continue
		}
		others := slices.DeleteFunc(spec.Account.Offered, func(o sandbox.OfferedPath) bool { return o.Path == a.point })
		spec.Account.Offered = append(others, sandbox.OfferedPath{Path: a.point, Closed: "it is not mounted"})
	}
	return err
}

// run checks the offered paths from the node's start on, since a reboot may come at any time.
func (e *expected) run(ctx context.Context, offered func() []string) {
	for {
		var err error
		if paths := offered(); len(paths) > 0 {
			err = e.checkOffered(paths, hostMounts())
		}
		e.outcomes.Report(outcome.Background, "record the mount points of offered paths", err)
		select {
		case <-time.After(checkOfferedEvery):
		case <-ctx.Done():
			return
		}
	}
}
