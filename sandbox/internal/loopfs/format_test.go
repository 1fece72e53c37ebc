package loopfs

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSmallVolumesHaveAnInodeForEachBlock(t *testing.T) {
	for size, want := range map[int64]int64{4 << 20: 1024, 1 << 30: 1 << 17, 16 << 30: 1 << 20} {
		if got := Inodes(size); got != want {
			t.Errorf("%d MiB: %d inodes, want %d", size>>20, got, want)
		}
	}
}

func TestOnlyCorruptionCountsAsDamage(t *testing.T) {
	for cause, want := range map[error]bool{unix.EUCLEAN: true, unix.EBADMSG: true, unix.ENOSPC: false, unix.EIO: false, nil: false} {
		if err := AsDamage(cause); errors.Is(err, ErrDamaged) != want || !errors.Is(err, cause) {
			t.Errorf("%v became %v", cause, err)
		}
	}
}

func TestImageIsNeitherSharedNorShrunk(t *testing.T) {
	const size = 1 << 20
	name := filepath.Join(t.TempDir(), "image")
	first, errFirst := os.Create(name)
	second, errSecond := os.Open(name)
	if err := errors.Join(errFirst, errSecond, first.Truncate(size), LockImage(t.Context(), first)); err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	defer second.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := LockImage(ctx, second); !errors.Is(err, context.Canceled) {
		t.Errorf("a second lock: %v", err)
	}
	for _, asked := range []int64{size / 2, size} { // it has no file system, so e2fsck would fail
		if err := GrowImage(t.Context(), first, asked); err != nil {
			t.Errorf("to %d bytes: %v", asked, err)
		}
	}
}
