package sandbox

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// openOfInit opens a file in the init's directory in /proc.
func (s *Sandbox) openOfInit(name string, flags int) (f *os.File, err error) {
	err = errEnded
	s.touch(func() {
		found, failed := os.OpenFile(fmt.Sprintf("/proc/%d/%s", linux.PIDOf(s.pidfd), name), flags, 0)
		if s.alive() { // otherwise the number may be another's
			f, err = found, failed
		} else {
			found.Close()
		}
	})
	return f, err
}

// Files calls use on a thread that has the sandbox's user and no capability. Other
// goroutines must not touch the files. Unless within is empty, no path may lead out
// of that directory.
func (s *Sandbox) Files(within string, use func(*Files) error) error {
	root, err := s.openOfInit("root", unix.O_PATH)
	if err != nil {
		return err
	}
	defer root.Close()
	return s.awaitCall(func() error {
		if err := s.who.assume(); err != nil {
			return fmt.Errorf("take on the sandbox's user: %w", err)
		}
		f := &Files{root: root, native: s}
		if within != "" {
			dir, err := f.Open(within, unix.O_PATH|unix.O_DIRECTORY)
			if err != nil {
				return err
			}
			defer dir.Close()
			f = &Files{root: dir, within: within, native: s}
		}
		return use(f)
	})
}

func (s *Sandbox) enterMounts() error {
	ns, err := s.openOfInit("ns/mnt", os.O_RDONLY)
	if err != nil {
		return err
	}
	defer ns.Close()
	return os.NewSyscallError("setns", unix.Setns(int(ns.Fd()), unix.CLONE_NEWNS))
}

// ReadFile returns the start of a regular file in the sandbox.
func (s *Sandbox) ReadFile(_ context.Context, name string, maxBytes int64) (content []byte, err error) {
	err = s.Files("", func(files *Files) error {
		content, err = files.ReadFile(name, maxBytes)
		return err
	})
	return content, err
}
