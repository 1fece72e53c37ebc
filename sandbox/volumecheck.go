package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"holdfast/sandbox/internal/loopfs"
)

// ErrDamagedVolume is wrapped by errors that mean that a volume's file system is corrupt.
var ErrDamagedVolume = loopfs.ErrDamaged

// CheckVolume checks the file system of a volume that is not open, and repairs nothing.
// It cannot see damage to the content of files.
func CheckVolume(ctx context.Context, file string) error {
	image, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer image.Close()
	if err := loopfs.LockImage(ctx, image); err != nil {
		return fmt.Errorf("%s is still in use: %w", file, err)
	}
	check := func() error { return loopfs.E2fsprogs(ctx, "e2fsck", image, "-fn", loopfs.PassedImage) }
	err = check()
	if err != nil && ctx.Err() == nil {
		// A volume that was not unmounted is consistent only once its journal has been replayed.
		if mount, mountErr := loopfs.MountImage(image); mountErr == nil {
			mount.Close()
			err = check()
		}
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return fmt.Errorf("%w: e2fsck ended with status %d", ErrDamagedVolume, exit.ExitCode())
	}
	return err
}
