package sandbox

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

func triedAbilities(t *testing.T, host hostFacts, dir string) (disk, writable Ability) {
	t.Helper()
	e, err := examineOn(t.Context(), host, Config{CgroupParent: newParent(), TrialDir: dir}, 0)
	if err != nil || e.Cannot != nil {
		t.Fatalf("%+v, %v", e.Cannot, err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the trial left %v", left)
	}
	for _, a := range e.Abilities {
		switch a.Name {
		case AbilityDisk:
			disk = a
		case AbilityWritable:
			writable = a
		}
	}
	return disk, writable
}

func TestVolumesAreTried(t *testing.T) {
	needRoot(t)
	if err := CanOverlay(); err != nil && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	t.Run("a kernel with an old number and the feature", func(t *testing.T) {
		overlayWorked.Store(false)
		host := readHostFacts()
		host.kernel = [2]int{5, 14}
		if disk, writable := triedAbilities(t, host, diskDir(t)); !disk.Enforced || !writable.Enforced || host.canOverlay() != nil {
			t.Errorf("%+v, %+v, %v", disk, writable, host.canOverlay())
		}
	})
	t.Run("mkfs.ext4 is unusable", func(t *testing.T) {
		bin := t.TempDir()
		mustDo(t, os.WriteFile(filepath.Join(bin, "mkfs.ext4"), []byte("#!/bin/sh\necho broken; exit 1\n"), 0o755))
		t.Setenv("PATH", bin)
		disk, writable := triedAbilities(t, readHostFacts(), diskDir(t))
		if !disk.lacking() || !writable.lacking() || !strings.Contains(disk.Detail, "broken") || !strings.Contains(disk.Remedy, "e2fsprogs") {
			t.Errorf("%+v, %+v", disk, writable)
		}
	})
	t.Run("without a directory nothing is claimed", func(t *testing.T) {
		if disk, writable := triedAbilities(t, readHostFacts(), ""); !disk.Unknown || !writable.Unknown || writable.Available {
			t.Errorf("%+v, %+v", disk, writable)
		}
	})
	t.Run("a full disk takes no ability away", func(t *testing.T) {
		mount, err := linux.NewMount("tmpfs", unix.MOUNT_ATTR_NODEV, [][2]string{{"size", "64k"}})
		mustDo(t, err)
		defer mount.Close()
		if disk, writable := triedAbilities(t, readHostFacts(), linux.ProcPath(mount)); !disk.Enforced || !writable.Enforced || !strings.Contains(disk.Detail, "no space") {
			t.Errorf("%+v, %+v", disk, writable)
		}
	})
}
