package sandbox

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
)

// Secret is a file of mode 0400 that the command's user owns.
type Secret struct {
	Name  string // within SecretsFolder
	Value []byte
	// Public lets every user of the sandbox read it.
	Public bool
	// Listen, if set, makes it a Unix socket instead, on the native runtime only. It gets
	// listeners as Spec.Proxy does.
	Listen func(net.Listener) `json:"-"`
}

// SecretsFolder is where secrets are.
const SecretsFolder = layout.SecretsFolder

const (
	maxSecrets     = 64
	maxSecretBytes = 1 << 20 // of all: it is the node's memory

	childPatience = 5 * time.Second // see fillSecrets
)

func (s Spec) validSecrets() error {
	if len(s.Secrets) == 0 {
		return nil
	}
	if len(s.Secrets) > maxSecrets {
		return invalid("Secrets", "%d, at most %d", len(s.Secrets), maxSecrets)
	}
	others := s.Mounts
	if s.Scratch != nil {
		others = append(others[:len(others):len(others)], Mount{Target: s.Scratch.Target})
	}
	if err := validTarget("Secrets", SecretsFolder, others); err != nil {
		return err
	}
	seen, total := map[string]bool{}, 0
	for i, x := range s.Secrets {
		field := fmt.Sprintf("Secrets[%d].Name", i)
		if err := cleanAbsolute(field, SecretsFolder+"/"+x.Name); err != nil {
			return err
		}
		for _, c := range x.Name {
			if c == '/' {
				return invalid(field, "%q has a slash", x.Name)
			}
		}
		if seen[x.Name] {
			return invalid(field, "%q comes twice", x.Name)
		}
		seen[x.Name], total = true, total+len(x.Value)
	}
	if total > maxSecretBytes {
		return invalid("Secrets", "%d bytes, at most %d", total, maxSecretBytes)
	}
	return nil
}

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
	for deadline := time.Now().Add(childPatience); errors.Is(err, unix.EBUSY) && time.Now().Before(deadline); {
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
