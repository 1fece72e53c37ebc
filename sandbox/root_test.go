package sandbox

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// Sandboxes that share a root could leave something for each other there if it
// could be changed. It cannot, even by who may mount it writable again.
func TestSharedRootCannotBeChanged(t *testing.T) {
	inParallel(t)
	r := testRuntime(t, 0)
	in := func(spec Spec) error {
		spec = withDefaults(spec)
		s, err := r.Start(t.Context(), spec, Streams{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Wait()
		defer s.Kill(EndCancelled)
		result := make(chan error)
		linux.OnThread(func() { result <- makeFolderIn(s.pidfd, r.uidBase) })
		return <-result
	}
	if err := in(shell("sleep 1000")); !errors.Is(err, unix.EROFS) {
		t.Errorf("make a folder in the root that sandboxes share: %v", err)
	}
	spec := shell("sleep 1000")
	spec.Mounts = []Mount{{Source: hostDir(t, 1234, 0o755, 0o644), Target: "/data"}}
	if err := in(spec); err != nil {
		t.Errorf("in a sandbox's own root it should work: %v", err)
	}
}

// makeFolderIn tries so with all rights and as the owner of that root, on a thread
// that is not used again.
func makeFolderIn(init *os.File, owner int) error {
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return fmt.Errorf("leave the others' root: %w", err)
	}
	if err := unix.Setns(int(init.Fd()), unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("enter the sandbox: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REMOUNT|unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount its root writable: %w", err)
	}
	if _, err := unix.SetfsgidRetGid(owner); err != nil {
		return err
	}
	if _, err := unix.SetfsuidRetUid(owner); err != nil {
		return err
	}
	return unix.Mkdir("/left", 0o755)
}

// A task that gets grants finds the same folders in its root as one without.
func TestRootsLookAlike(t *testing.T) {
	inParallel(t)
	both(t, func(t *testing.T, r *Runtime) {
		list := func(mounts ...Mount) string {
			spec := shell("ls -l / | grep -v ^total | awk '{print $1, $3, $4, $9, $10, $11}'; cat /proc/self/mountinfo | cut -d' ' -f5,6 | sort")
			spec.Mounts = mounts
			o := runSpec(t, r, spec)
			wantExit(t, o, 0)
			return o.stdout
		}
		plain, own := list(), list(Mount{Source: hostDir(t, 1234, 0o755, 0o644), Target: "/zzz"})
		var rest []string
		for line := range strings.Lines(own) {
			if !strings.Contains(line, "zzz") {
				rest = append(rest, line)
			}
		}
		if got := strings.Join(rest, ""); got != plain {
			t.Errorf("without grants a task sees\n%sand with one\n%s", plain, got)
		}
	})
}
