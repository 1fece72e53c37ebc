//go:build interop

//interop:apt bindfs

package sandbox

import (
	"io/fs"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

func TestInteropHostUserWritesFUSE(t *testing.T) {
	r := hostUserRuntime(t)
	const mode = fs.ModeSetgid | 0o770
	backing := rootsDir(t, int(labRunner.GID), mode)
	mustDo(t, os.Chown(backing, 4000, -1), os.Chmod(backing, mode))
	mounted := t.TempDir()
	if out, err := exec.Command("bindfs", backing, mounted).CombinedOutput(); err != nil {
		t.Fatalf("bindfs: %v: %s", err, out)
	}
	t.Cleanup(func() { mustDo(t, unix.Unmount(mounted, unix.MNT_DETACH)) })
	checkSharedDirectory(t, r, mounted, backing, "cannot map owners")
}
