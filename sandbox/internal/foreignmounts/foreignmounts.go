// Package foreignmounts keeps a launcher from holding the mounts of the host that it does not use.
//
// A launcher begins with a copy of every mount of the host, in a namespace of
// less rights. There the kernel lets nobody take a single one away: they go
// together, once nothing is open on the mount above them. But where the program
// is linked with a C library, as by go build without further ado, the launcher
// has that open for life. So every disk that was mounted when the node began
// would stay in use after its operator has unmounted it, until the node ends.
//
// Therefore the thread that starts a launcher first takes a namespace with the
// node's own rights, and leaves what no sandbox needs out of it.
package foreignmounts

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/mounttable"
	"holdfast/sandbox/internal/protocol"
)

// Leave gives this thread mounts of its own, without those of the
// host that neither the launcher nor a sandbox uses.
func Leave(c protocol.Class) error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("take mounts for the launcher alone: %w", err)
	}
	// Otherwise the host would lose them, too.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the launcher's mounts private: %w", err)
	}
	info, err := os.ReadFile("/proc/thread-self/mountinfo")
	if err != nil {
		return fmt.Errorf("list the launcher's mounts: %w", err)
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return fmt.Errorf("list the files of this program: %w", err)
	}
	for _, point := range foreign(info, neededOfHost(c, maps)) {
		// One that a container's runtime has locked, or that another hides, stays.
		if err := unix.Unmount(point, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("leave %s out of the launcher's mounts: %w", point, err)
		}
	}
	return nil
}

// neededOfHost are the folders that the base is made of, and the files that the
// launcher's program is: its libraries may lie anywhere.
func neededOfHost(c protocol.Class, maps []byte) []string {
	need := []string{"/dev", "/proc", c.Root + "/etc"}
	for _, dir := range layout.SystemDirs {
		need = append(need, c.Root+dir)
	}
	for line := range strings.Lines(string(maps)) {
		if i := strings.IndexByte(line, '/'); i >= 0 {
			need = append(need, strings.TrimSpace(line[i:]))
		}
	}
	slices.Sort(need)
	return slices.Compact(need)
}

// foreign lists the mounts that hold nothing of what is needed, without those
// below another of them, which go with it.
func foreign(mountinfo []byte, need []string) []string {
	var points []string
	for _, m := range mounttable.Entries(mountinfo) {
		points = append(points, m.Point)
		if m.Type == "proc" {
			need = append(need, m.Point) // the kernel wants to see a whole one, wherever it is
		}
	}
	needed := func(point string) bool {
		return point == "/" || slices.ContainsFunc(need, func(n string) bool { return linux.Within(n, point) || linux.Within(point, n) })
	}
	var out []string
	for _, p := range points {
		above := func(o string) bool { return o != p && linux.Within(p, o) }
		if !needed(p) && !slices.ContainsFunc(out, above) {
			out = append(out, p)
		}
	}
	return out
}
