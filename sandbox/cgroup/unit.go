package cgroup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// controlGroup is the child of a delegated cgroup in which systemd runs ExecStopPost.
const controlGroup = ".control"

// ResetUnit lets systemd start a unit again while processes of its last run are still
// dying, for example on a slow or frozen disk. It does nothing unless this process is a
// command that systemd runs for a unit with a delegated v2 cgroup.
//
// systemd starts the node in the unit's own cgroup. The kernel refuses that while the
// cgroup gives controllers to its children, so ResetUnit takes them back.
func (h Host) ResetUnit() error {
	_, v2 := mounts(h.MountInfo)
	for _, m := range v2 {
		own := ownDir(h.SelfCgroup, "", m)
		unit := filepath.Dir(own)
		if filepath.Base(own) != controlGroup || !h.ours(unit, m) {
			continue
		}
		// Sandboxes die with their node. Make sure of it, because they are about to lose their limits.
		for _, parent := range children(unit) {
			if strings.HasPrefix(filepath.Base(parent), "holdfast-") {
				for _, group := range children(parent) {
					killAll(group)
				}
			}
		}
		return disableControllers(unit)
	}
	return nil
}

// disableControllers works from the leaves up, as the kernel requires.
func disableControllers(dir string) error {
	var errs []error
	for _, child := range children(dir) {
		errs = append(errs, disableControllers(child))
	}
	file := filepath.Join(dir, "cgroup.subtree_control")
	enabled, err := os.ReadFile(file)
	if names := strings.Fields(string(enabled)); len(names) > 0 {
		err = write(file, "-"+strings.Join(names, " -"))
	}
	return errors.Join(append(errs, err)...)
}

func children(dir string) (dirs []string) {
	entries, _ := os.ReadDir(dir) // a group that is gone has none
	for _, e := range entries {
		if e.IsDir() {
			dirs = append(dirs, filepath.Join(dir, e.Name()))
		}
	}
	return dirs
}
