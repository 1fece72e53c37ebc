package linux

import (
	"cmp"
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// OnThread runs f on a thread that ends with it, and that is not the process's
// first: what /proc says of a process is true of its first thread.
func OnThread(f func()) {
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			f()
			return // locked: the thread ends
		}
		locked := make(chan struct{})
		go func() {
			runtime.LockOSThread()
			close(locked)
			f()
		}()
		<-locked
		runtime.UnlockOSThread()
	}()
}

// AwaitThread is OnThread that waits for f, and returns its error.
func AwaitThread(f func() error) error {
	done := make(chan error)
	OnThread(func() { done <- f() })
	return <-done
}

// UserIDs are a user and a group.
type UserIDs struct{ UID, GID uint32 }

// AsUser calls f on a thread that has the launcher's IDs and a working directory of its own.
// It can create files in the launcher's root, and read only what every user of the host may.
func AsUser(owner UserIDs, f func() error) error {
	return AwaitThread(func() error {
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return err
		}
		unix.Umask(0o022)
		if err := cmp.Or(unix.Setgroups(nil), unix.Setfsgid(int(owner.GID)), unix.Setfsuid(int(owner.UID))); err != nil {
			return err
		}
		return f()
	})
}

// IdRange returns a line of a uid_map or gid_map.
func IdRange(inside, outside uint32, count int) string {
	return fmt.Sprintf("%d %d %d\n", inside, outside, count)
}
