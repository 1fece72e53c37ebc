package stepd

import (
	"os"

	"golang.org/x/sys/unix"
)

// pipeReader empties a task's pipe with each read, and tells whether that may have cut one of the task's writes.
// Only a full pipe interrupts a write.
type pipeReader struct {
	output   *taskOutput
	measures bool // otherwise every large read counts as cut
	mayBeCut bool // of the last read
}

// Read needs a buffer of the pipe's capacity.
func (r *pipeReader) Read(b []byte) (n int, err error) {
	// A pipe is full when all its pages are in use, and a third of their space can be empty.
	fullBytes := len(b) * 5 / 8
	if r.measures && r.output.rest == nil {
		if held := awaitBytes(r.output.pipe); held >= fullBytes && held < len(b) {
			n, r.mayBeCut, err = readPages(r.output.pipe, b)
		}
	}
	if n == 0 && err == nil {
		n, err = r.output.Read(b)
		r.mayBeCut = n >= fullBytes
	}
	return n, err
}

// awaitBytes returns how much a pipe holds, once a read would not block. It leaves any error to that read.
func awaitBytes(pipe *os.File) int {
	var held uint32
	if raw, err := pipe.SyscallConn(); err == nil {
		_ = raw.Read(func(fd uintptr) bool {
			ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			held, _ = unix.IoctlGetUint32(int(fd), unix.TIOCINQ)
			return ready > 0 || err != nil
		})
	}
	return int(held)
}

// readPages moves all pages of a pipe at once into another of the same capacity, which then is full only if the first was.
// It reads nothing if there is no such pipe to be had.
func readPages(pipe *os.File, b []byte) (n int, wasFull bool, err error) {
	var spare [2]int
	raw, err := pipe.SyscallConn()
	if err != nil || unix.Pipe2(spare[:], unix.O_CLOEXEC|unix.O_NONBLOCK) != nil {
		return 0, false, nil
	}
	defer unix.Close(spare[0])
	defer unix.Close(spare[1])
	if _, err := unix.FcntlInt(uintptr(spare[1]), unix.F_SETPIPE_SZ, len(b)); err != nil {
		return 0, false, nil
	}
	moved := false
	_ = raw.Control(func(fd uintptr) {
		count, _ := unix.Splice(int(fd), nil, spare[1], nil, len(b), unix.SPLICE_F_NONBLOCK)
		moved = count > 0
	})
	if !moved {
		return 0, false, nil
	}
	writable, _ := unix.Poll([]unix.PollFd{{Fd: int32(spare[1]), Events: unix.POLLOUT}}, 0)
	n, err = unix.Read(spare[0], b)
	return max(n, 0), writable <= 0, err
}
