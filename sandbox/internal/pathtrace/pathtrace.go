// Package pathtrace follows a process with ptrace, and notes the paths on which its calls fail.
package pathtrace

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// FailedPath is an absolute path that a program could not open or look up.
type FailedPath struct {
	Path string
	Err  unix.Errno
}

// maxFailedPaths bounds the result of Failed.
const maxFailedPaths = 4096

// Tracer belongs to its thread until done is closed.
type Tracer struct {
	paths  map[int]uintptr // by thread, the address of the path in its current call
	failed map[FailedPath]bool
	done   chan struct{}
}

// Follow returns once the process is traced. Its descendants will be too.
func Follow(pid int) (*Tracer, error) {
	t := &Tracer{paths: map[int]uintptr{}, failed: map[FailedPath]bool{}, done: make(chan struct{})}
	return t, t.follow(pid)
}

// Failed waits for the end of the process, and returns the paths in order. It returns nil after the timeout.
func (t *Tracer) Failed(timeout time.Duration) []FailedPath {
	select {
	case <-t.done:
	case <-time.After(timeout): // a process that is stuck in a driver never ends
		return nil
	}
	return slices.SortedFunc(maps.Keys(t.failed), func(a, b FailedPath) int { return strings.Compare(a.Path, b.Path) })
}

func (t *Tracer) follow(pid int) error {
	const options = unix.PTRACE_O_TRACESYSGOOD | unix.PTRACE_O_TRACEFORK | unix.PTRACE_O_TRACEVFORK | unix.PTRACE_O_TRACECLONE | unix.PTRACE_O_EXITKILL
	seized := make(chan error)
	linux.OnThread(func() {
		defer close(t.done)
		var err error
		if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_SEIZE, uintptr(pid), 0, options, 0, 0); errno != 0 {
			err = errno
		} else {
			err = unix.PtraceInterrupt(pid)
		}
		seized <- err
		if err == nil {
			t.run(pid)
		}
	})
	if err := <-seized; err != nil {
		return fmt.Errorf("trace the command: %w", err)
	}
	return nil
}

// run returns when the command has ended, which ends its sandbox. It cannot wait until nothing is left, because
// WCLONE also matches a process without an exit signal, such as the heir, that this thread has started before.
func (t *Tracer) run(command int) {
	for {
		var status unix.WaitStatus
		// WCLONE includes all that is traced, but no ordinary process that this thread once started.
		thread, err := unix.Wait4(-1, &status, unix.WCLONE|unix.WNOTHREAD, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return
		}
		signal := 0
		switch isEvent := status>>16 != 0; {
		case !status.Stopped() && thread == command:
			return
		case !status.Stopped():
			delete(t.paths, thread)
			continue
		case status.StopSignal() == unix.SIGTRAP|0x80:
			t.lookAtCall(thread)
		case !isEvent:
			signal = int(status.StopSignal())
		}
		_ = unix.PtraceSyscall(thread, signal) // it may have been killed
	}
}

// callInfo is the kernel's struct ptrace_syscall_info.
type callInfo struct {
	op     uint8
	_      [23]byte
	number int64 // at the call's end, its result
	args   [6]uint64
}

func (t *Tracer) lookAtCall(thread int) {
	var call callInfo
	if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(thread), unsafe.Sizeof(call), uintptr(unsafe.Pointer(&call)), 0, 0); errno != 0 {
		return
	}
	address := t.paths[thread]
	delete(t.paths, thread)
	switch {
	case call.op == unix.PTRACE_SYSCALL_INFO_ENTRY && slices.Contains(pathFirstCalls, call.number):
		t.paths[thread] = uintptr(call.args[0])
	case call.op == unix.PTRACE_SYSCALL_INFO_ENTRY && slices.Contains(pathSecondCalls, call.number):
		t.paths[thread] = uintptr(call.args[1])
	case call.op == unix.PTRACE_SYSCALL_INFO_EXIT && address != 0 && call.number < 0 && len(t.failed) < maxFailedPaths:
		if name := readString(thread, address); path.IsAbs(name) {
			t.failed[FailedPath{name, unix.Errno(-call.number)}] = true
		}
	}
}

// pathSecondCalls take a directory and a path.
var pathSecondCalls = []int64{
	unix.SYS_OPENAT, unix.SYS_OPENAT2, unix.SYS_NEWFSTATAT, unix.SYS_STATX, unix.SYS_READLINKAT, unix.SYS_FACCESSAT, unix.SYS_FACCESSAT2,
}

// readString returns "" for one that is too long, or cannot be read.
func readString(thread int, address uintptr) string {
	var text []byte
	for word := make([]byte, 8); len(text) < protocol.MaxPath; text = append(text, word...) {
		n, err := unix.PtracePeekData(thread, address+uintptr(len(text)), word)
		if end := bytes.IndexByte(word[:n], 0); end >= 0 {
			return string(append(text, word[:end]...))
		}
		if err != nil {
			break
		}
	}
	return ""
}
