package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// A mount may lie inside another. Its mount point is then a file of the host's, which others
// may be changing. So it is never created, and it is opened once, without following a link.

// innermost returns the index of the mount that shows a path of the sandbox, or -1.
func innermost(mounts []Mount, target string) int {
	found := -1
	for i, m := range mounts {
		if linux.Within(target, m.Target) && (found < 0 || len(m.Target) > len(mounts[found].Target)) {
			found = i
		}
	}
	return found
}

// outerOf returns the index of the mount that has the mount point of another, or -1.
func outerOf(mounts []Mount, i int) int {
	return innermost(mounts, mounts[i].Target[:strings.LastIndexByte(mounts[i].Target, '/')])
}

// mountOrder returns the indexes of mounts, each after those that it lies in.
func mountOrder(mounts []Mount) []int {
	order, depth := make([]int, len(mounts)), make([]int, len(mounts))
	for i := range mounts {
		order[i] = i
		for outer := outerOf(mounts, i); outer >= 0; outer = outerOf(mounts, outer) {
			depth[i]++
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(depth[a], depth[b]) })
	return order
}

// badMountPoint explains why a mount cannot lie inside another.
func badMountPoint(target string, err error) error {
	why := err.Error()
	switch {
	case errors.Is(err, unix.ENOENT):
		why = "it does not exist: create it on the host"
	case errors.Is(err, unix.ELOOP):
		why = "a symbolic link leads to it: mount the path that the link leads to instead"
	case errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.EINVAL):
		why = "a directory can be mounted only on a directory, and a file only on a file"
	}
	return invalid("Mounts", "the mount point %s lies inside another mount, and %s", target, why)
}

// retain returns a descriptor of a mount that stays open after the mount is attached.
func retain(mount *os.File) (*os.File, error) {
	duplicate, err := linux.DuplicateFile(mount)
	if err != nil {
		return nil, fmt.Errorf("retain a %s mount: %w", mount.Name(), err)
	}
	return duplicate, nil
}
