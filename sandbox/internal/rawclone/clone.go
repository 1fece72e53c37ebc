package rawclone

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// cloneChild makes a clone call that gives the child a stack of its own, on
// which it runs main, the address of initMain or commandMain. It returns what the
// kernel does, errors as negative numbers.
func cloneChild(trap, a1, a2, a3, main uintptr, im *Image) uintptr

// address of the code of a function.
//
//go:nosplit
//go:norace
//go:nocheckptr
func address(f func(*Image)) uintptr { return **(**uintptr)(unsafe.Pointer(&f)) }

// cloned splits the result of a clone call.
//
//go:nosplit
//go:norace
//go:nocheckptr
func cloned(r uintptr) (pid uintptr, e syscall.Errno) {
	if n := int(r); n < 0 {
		return 0, syscall.Errno(-n)
	}
	return r, 0
}

// cloneArgs is the kernel's struct clone_args, version 2.
type cloneArgs struct {
	flags, pidfd, childTID, parentTID, exitSignal, stack, stackSize, tls, setTID, setTIDSize, cgroup uint64
}

// ForkInit clones a process that runs the image. The child
// has next to nothing of this one: a stack and thread-local memory in the image,
// no signal handlers, and of memory what ShedMemory leaves.
func ForkInit(im *Image, flags uint64) (pid, pidfd int, errno syscall.Errno) {
	im.clone = cloneArgs{
		flags:      flags | unix.CLONE_PIDFD | unix.CLONE_CLEAR_SIGHAND | unix.CLONE_SETTLS,
		pidfd:      uint64(uintptr(unsafe.Pointer(&im.pidfd))),
		exitSignal: uint64(unix.SIGCHLD),
		stack:      uint64(uintptr(unsafe.Pointer(&im.initStack))),
		stackSize:  uint64(unsafe.Sizeof(im.initStack)),
		tls:        uint64(uintptr(unsafe.Pointer(&im.tls))) + tlsOffset,
	}
	child, errno := cloned(cloneChild(unix.SYS_CLONE3, uintptr(unsafe.Pointer(&im.clone)), unsafe.Sizeof(im.clone), 0, address(initMain), im))
	return int(child), int(im.pidfd), errno
}

// tlsOffset is where within its memory a thread pointer of Go points: on amd64
// the running goroutine's address is just below it. It is loaded after a call of
// assembly, and nothing here looks at it.
const tlsOffset = 256

//go:nosplit
//go:norace
//go:nocheckptr
func sys(trap, a, b, c uintptr) (uintptr, syscall.Errno) {
	r, _, e := syscall.RawSyscall6(trap, a, b, c, 0, 0, 0)
	return r, e
}

//go:nosplit
//go:norace
//go:nocheckptr
func exit(code uintptr) {
	for {
		syscall.RawSyscall(unix.SYS_EXIT_GROUP, code, 0, 0)
	}
}
