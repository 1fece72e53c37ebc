package diskspace

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const mib = 1 << 20

// smallDisk has 64 MiB, of which it keeps 4 for the log and 4 as its margin.
func smallDisk(t *testing.T) string {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64m"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("mounting a small disk needs root")
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

func TestCachesLeaveAShareFree(t *testing.T) {
	dir := smallDisk(t)
	if err := os.WriteFile(filepath.Join(dir, "cache"), make([]byte, 40*mib), 0o600); err != nil {
		t.Fatal(err)
	}
	for percent, wantMiB := range map[int]int64{0: 0, 25: 0, 50: 12} {
		b := New(dir)
		b.CacheMinFree = percent
		var asked int64
		b.AddCache(Cache{Bytes: func() int64 { return 0 }, Evict: func(want int64) int64 {
			asked = want
			return 0
		}})
		usage, _ := b.Measure()
		if (asked+mib/2)/mib != wantMiB || usage.TaskBytes != 16*mib {
			t.Errorf("with %d %%, the cache was asked for %d bytes, and tasks may have %d", percent, asked, usage.TaskBytes)
		}
	}
}

// guards P16
func TestBudget(t *testing.T) {
	dir := smallDisk(t)
	write := func(name string, size int) error {
		return os.WriteFile(filepath.Join(dir, name), make([]byte, size), 0o600)
	}
	b := New(dir)
	var evicted []string
	for order, name := range slices.Backward([]string{"blobs", "images"}) {
		if err := write(name, 16*mib); err != nil {
			t.Fatal(err)
		}
		size := func() int64 {
			if slices.Contains(evicted, name) {
				return 0
			}
			return 16 * mib
		}
		b.AddCache(Cache{Order: order, Bytes: size, Evict: func(int64) int64 {
			freed := size()
			if os.Remove(filepath.Join(dir, name)) == nil {
				evicted = append(evicted, name)
			}
			return freed
		}})
	}
	expect := func(want Usage, gone ...string) {
		t.Helper()
		want.TotalBytes = 64 * mib
		if got, _ := b.Measure(); got != want || !slices.Equal(evicted, gone) {
			t.Fatalf("%+v after evicting %v, want %+v and %v", got, evicted, want, gone)
		}
	}
	expect(Usage{FreeBytes: 60 * mib, TaskBytes: 56 * mib})

	_, err := b.Reserve(57*mib, nil)
	if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "disk is too full: it has 56 MiB free") {
		t.Errorf("reserving the margin: %v", err)
	}
	expect(Usage{FreeBytes: 60 * mib, TaskBytes: 56 * mib})

	release, err := b.Reserve(30*mib, func() error { return write("volume", 30*mib) })
	if err != nil {
		t.Fatal(err)
	}
	expect(Usage{FreeBytes: 30 * mib, TaskBytes: 56 * mib}, "blobs")
	release()
	expect(Usage{FreeBytes: 30 * mib, TaskBytes: 26 * mib}, "blobs")

	if err := write("another program's", 12*mib); err != nil {
		t.Fatal(err)
	}
	expect(Usage{FreeBytes: 18 * mib, TaskBytes: 14 * mib}, "blobs", "images")

	if err := errors.Join(b.Ensure(18*mib), write("stored files", 18*mib)); err != nil {
		t.Errorf("writing into the margin: %v", err)
	}
	if err := b.Ensure(1); err == nil || err.Error() != "the node's disk is full" {
		t.Errorf("writing into the log's space: %v", err)
	}
	expect(Usage{Low: true, Full: true}, "blobs", "images")
}
