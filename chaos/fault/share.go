package fault

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client"
)

// shareHang mounts a FUSE file system that nobody serves over a directory, and submits tasks
// that mount it. The kernel ends the hang if this process dies.
func shareHang(s *Strike) actions {
	waiting := &dependents{strike: s}
	var dir string
	var server *os.File
	return actions{
		inject: func(ctx context.Context) (err error) {
			if dir, err = os.MkdirTemp(s.lab.dir, "share"); err != nil {
				return err
			}
			// This is the share once it is back: tasks would wait at a bare mount point.
			if err := unix.Mount("chaos", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=700"); err != nil {
				return fmt.Errorf("mount a share: %w", err)
			}
			if server, err = mountUnserved(dir); err != nil {
				return fmt.Errorf("mount a share: %w", err)
			}
			spec := client.TaskSpec{Command: []string{"true"}, Mounts: []client.Mount{{Source: dir, Target: "/share"}}}
			return s.lab.asAdmin(func(cl *client.Client) error { return waiting.submit(ctx, cl, spec) })
		},
		bit: func(ctx context.Context) (string, error) {
			const enough = 500 * time.Millisecond
			ctx, cancel := context.WithTimeout(ctx, enough)
			defer cancel()
			if err := exec.CommandContext(ctx, "ls", dir).Run(); ctx.Err() == nil {
				return "", errors.Join(errors.New("a listing of the share came back"), err)
			}
			return "a listing of " + dir + " did not come back", nil
		},
		heal: func(context.Context) error {
			if server == nil {
				return nil
			}
			err := unix.Unmount(dir, unix.MNT_DETACH)
			return errors.Join(err, server.Close())
		},
		healed: func(ctx context.Context) (string, error) {
			proof, err := waiting.succeed(ctx)
			if err != nil {
				return proof, err
			}
			return proof, unix.Unmount(dir, unix.MNT_DETACH)
		},
	}
}

// mountUnserved makes every call into a directory wait until the returned file is closed.
func mountUnserved(dir string) (*os.File, error) {
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other", device.Fd())
	if err := unix.Mount("chaos", dir, "fuse", unix.MS_NOSUID|unix.MS_NODEV, options); err != nil {
		return nil, errors.Join(err, device.Close())
	}
	return device, nil
}
