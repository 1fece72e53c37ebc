package fault

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// part returns the path of the part of the target's data directory that a step names.
func (s *Strike) part() string { return filepath.Join(s.Targets[0].Dir, s.Step.With["part"]) }

// mountedOver is a fault by a mount over a part, whose proof is the error of a write there.
// Files that the node has open are not affected.
func mountedOver(s *Strike, want error, mount func(dir string) error) actions {
	dir := s.part()
	mounted := false
	return actions{
		owns: true,
		inject: func(context.Context) error {
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return err
			}
			err := mount(dir)
			mounted = err == nil
			return err
		},
		bit: func(context.Context) (string, error) {
			err := os.WriteFile(filepath.Join(dir, "chaos-write"), []byte("x"), 0o600)
			if !errors.Is(err, want) {
				return "", fmt.Errorf("a write in %s: got %v, want %w", dir, err, want)
			}
			return err.Error(), nil
		},
		heal: func(ctx context.Context) error {
			if !mounted {
				return nil
			}
			return errors.Join(unix.Unmount(dir, unix.MNT_DETACH), s.revive(ctx))
		},
	}
}

func partReadOnly(s *Strike) actions {
	return mountedOver(s, unix.EROFS, func(dir string) error {
		if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
			return err
		}
		if err := unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
			return errors.Join(err, unix.Unmount(dir, unix.MNT_DETACH))
		}
		return nil
	})
}

func partFull(s *Strike) actions {
	return mountedOver(s, unix.ENOSPC, func(dir string) error {
		return unix.Mount("tmpfs", dir, "tmpfs", 0, "nr_inodes=1,mode=700") // its root takes the only one
	})
}

// partMissing deletes a directory for good. A key, which a node cannot replace, comes back at the heal.
func partMissing(s *Strike) actions {
	part := s.part()
	aside := part + ".missing"
	return actions{
		owns: true,
		inject: func(context.Context) error {
			if err := os.Mkdir(part, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
				return err
			}
			if err := os.Rename(part, aside); err != nil {
				return err
			}
			if s.Step.LosesKey() {
				return nil
			}
			return os.RemoveAll(aside)
		},
		heal: func(ctx context.Context) error {
			if s.Step.LosesKey() {
				return errors.Join(os.Rename(aside, part), s.revive(ctx))
			}
			return s.revive(ctx)
		},
	}
}
