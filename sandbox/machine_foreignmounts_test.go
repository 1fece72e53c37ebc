package sandbox

import (
	"errors"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A file system that is unmounted on the host ends, though a launcher began
// while it was mounted: the kernel tells those who watch it.
func TestLauncherPinsNoForeignMount(t *testing.T) {
	needRoot(t)
	// A program of another test that takes a copy of all mounts at that moment has this one, too,
	// for as long as it runs: then the next is tried.
	for range 3 {
		if endsUnmounted(t) {
			return
		}
	}
	t.Error("the file system does not end")
}

// endsUnmounted unmounts a file system beside a launcher, and says whether it ends.
func endsUnmounted(t *testing.T) bool {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64k"); err != nil {
		t.Fatal(err)
	}
	mounted := true
	defer func() {
		if mounted {
			_ = unix.Unmount(dir, unix.MNT_DETACH)
		}
	}()
	watch, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(watch)
	if _, err := unix.InotifyAddWatch(watch, dir, unix.IN_ATTRIB); err != nil {
		t.Fatal(err)
	}
	r := testRuntime(t, 0)
	wantExit(t, runSpec(t, r, shell("true")), 0)
	if err := unix.Unmount(dir, 0); err != nil {
		t.Fatal(err)
	}
	mounted = false
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(watch), Events: unix.POLLIN}}, 20_000)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if n == 0 {
			return false
		}
		var buf [4096]byte
		if err == nil {
			n, err = unix.Read(watch, buf[:])
		}
		if err != nil || n < unix.SizeofInotifyEvent {
			t.Fatalf("read %d bytes: %v", n, err)
		}
		if (*unix.InotifyEvent)(unsafe.Pointer(&buf[0])).Mask&unix.IN_UNMOUNT != 0 {
			return true
		}
	}
}
