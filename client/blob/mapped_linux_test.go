package blob

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/internal/poll"
)

func TestStampChangesWithAWriteThroughAnOpenMapping(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.CreateTemp(t.TempDir(), "")
	check(err)
	defer f.Close()
	var system unix.Statfs_t
	check(unix.Fstatfs(int(f.Fd()), &system))
	if system.Type != unix.EXT4_SUPER_MAGIC && system.Type != unix.XFS_SUPER_MAGIC {
		t.Skip("needs a temporary directory on ext4 or XFS")
	}
	check(f.Truncate(1))
	mapped, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	check(err)
	defer unix.Munmap(mapped)

	mapped[0] = 1
	_, changedAt := fileVersion(f)
	poll.True(t, "the file is no longer fresh", func() bool { return time.Since(changedAt) > freshTime })
	before, err := Survey(t.Context(), File(f.Name()))
	check(err)
	mapped[0] = 2
	after, err := Survey(t.Context(), File(f.Name()))
	check(err)
	if before.Stamp == after.Stamp {
		t.Error("the stamp is the same")
	}
}
