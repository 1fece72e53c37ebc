package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// With systemd every mount is shared, so unmounting a copy of one unmounts the host's.
func TestJailLeavesTheHostsMounts(t *testing.T) {
	needRoot(t)
	top := t.TempDir()
	disk := filepath.Join(top, "disk")
	err := linux.AwaitThread(func() error {
		// This namespace stands in for the host, which a failure must not harm.
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			return err
		}
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
			return err
		}
		host, err := os.Open("/proc/thread-self/ns/mnt")
		if err != nil {
			return err
		}
		defer host.Close()
		err = errors.Join(
			unix.Mount("top", top, "tmpfs", 0, ""),
			unix.Mount("", top, "", unix.MS_SHARED, ""),
			os.Mkdir(disk, 0o755),
			unix.Mount("disk", disk, "tmpfs", 0, ""),
			os.WriteFile(filepath.Join(disk, "file"), nil, 0o644),
		)
		if err != nil {
			return err
		}

		var s stage
		if err := s.enter(); err != nil {
			return err
		}
		if err := s.becomeRoot(); err != nil {
			return err
		}

		if err := unix.Setns(int(host.Fd()), unix.CLONE_NEWNS); err != nil {
			return err
		}
		if _, err := os.Stat(filepath.Join(disk, "file")); err != nil {
			return fmt.Errorf("the host has lost a mount: %w", err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
