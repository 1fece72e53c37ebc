package sandbox

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

const childTimeout = 5 * time.Second // see fillSecrets

// openSecrets makes an empty file system for the files, as a detached mount. It is a
// ramfs: the pages of a tmpfs may be swapped to a disk. A ramfs has no bound, and
// needs none, being read-only before a task runs.
func openSecrets() (*os.File, error) {
	return linux.NewMount("ramfs", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC, [][2]string{{"mode", "0755"}})
}

// fillSecrets writes the files and makes their file system read-only. Unlike a
// change to the mount, that also works once it is attached in a sandbox.
func fillSecrets(dir *os.File, secrets []Secret, user User) error {
	for _, s := range secrets {
		if err := writeSecret(dir, s, user); err != nil {
			return err
		}
	}
	addPlaceholders(dir)
	// A child that another goroutine has just cloned holds the files open until it execs or closes them.
	err := linux.RemountReadOnly(dir)
	for deadline := time.Now().Add(childTimeout); errors.Is(err, unix.EBUSY) && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
		err = linux.RemountReadOnly(dir)
	}
	if err != nil {
		return fmt.Errorf("make the secrets read-only: %w", err)
	}
	return nil
}

func writeSecret(dir *os.File, s Secret, user User) error {
	if s.Listen != nil {
		return bindSecret(dir, s, user)
	}
	fd, err := unix.Openat(int(dir.Fd()), s.Name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o400)
	if err != nil {
		return fmt.Errorf("make the secret %s: %w", s.Name, err)
	}
	f := os.NewFile(uintptr(fd), s.Name)
	defer f.Close()
	if _, err := f.Write(s.Value); err != nil {
		return fmt.Errorf("write the secret %s: %w", s.Name, err)
	}
	if s.Public {
		if err := f.Chmod(0o444); err != nil {
			return fmt.Errorf("make %s readable: %w", s.Name, err)
		}
	}
	if err := f.Chown(user.ids()); err != nil {
		return fmt.Errorf("give the secret %s to the task's user: %w", s.Name, err)
	}
	return nil
}

func bindSecret(dir *os.File, s Secret, user User) error {
	name := linux.ProcPath(dir) + "/" + s.Name
	listener, err := linux.Listen(unix.AF_UNIX, &unix.SockaddrUnix{Name: name})
	if err != nil {
		return fmt.Errorf("make the socket %s: %w", s.Name, err)
	}
	if err := errors.Join(os.Chmod(name, 0o600), os.Chown(name, int(user.UID), int(user.GID))); err != nil {
		listener.Close()
		return fmt.Errorf("give the socket %s to the task's user: %w", s.Name, err)
	}
	s.Listen(listener)
	return nil
}

// addPlaceholders completes a directory of secrets with the linkedSecrets that it lacks.
func addPlaceholders(secrets *os.File) {
	for _, name := range linkedSecrets {
		if unix.Mkdirat(int(secrets.Fd()), name, 0o755) == nil {
			_ = unix.Fchmodat(int(secrets.Fd()), name, 0o755, 0) // otherwise only root can copy it
		}
	}
}
