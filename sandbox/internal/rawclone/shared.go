package rawclone

import (
	"errors"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// sharedClone is a process that shares the node's memory, and runs no Go but one function
// on the stack in its image.
type sharedClone struct {
	im  *Image
	pid int // 0 before its start, and once it has been reaped
}

// start runs main in it. It has its own copies of the node's descriptors from then on.
func (c *sharedClone) start(main func(*Image)) error {
	// A signal would run this program's handlers in there, on this program's memory.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var all, before unix.Sigset_t
	for i := range all.Val {
		all.Val[i] = ^all.Val[i]
	}
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &all, &before); err != nil {
		return err
	}
	stack := uintptr(unsafe.Pointer(&c.im.stack)) + unsafe.Sizeof(c.im.stack)
	pid, errno := cloned(cloneChild(unix.SYS_CLONE, unix.CLONE_VM, stack, 0, address(main), c.im))
	_ = unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil) // the same call has just succeeded
	if errno != 0 {
		return errno
	}
	c.pid = int(pid)
	return nil
}

// close kills the process, waits for it, and frees its image.
func (c *sharedClone) close() {
	if c.pid > 0 {
		_ = unix.Kill(c.pid, unix.SIGKILL) // nobody else reaps it: the number is its own
		for {
			if _, err := unix.Wait4(c.pid, nil, unix.WALL, nil); !errors.Is(err, unix.EINTR) {
				break
			}
		}
	}
	c.im.Free()
}
