package sandboxes

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// forkTimeout bounds the wait for a child whose program is on a file system that hangs.
const forkTimeout = 5 * time.Second

// withoutInheritors calls write, and returns once no child of this process has the files open that it wrote.
//
// A child that another goroutine forks meanwhile has a copy of every descriptor until it executes its program.
// While it has one of a file that was opened for writing, running that file fails with "Text file busy".
// The child also inherits a pipe, whose end shows that it has closed both.
func withoutInheritors(write func() error) error {
	var pipe [2]int // not os.Pipe, which takes three times as many system calls
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return os.NewSyscallError("pipe2", err)
	}
	defer unix.Close(pipe[0])
	err := write()
	unix.Close(pipe[1])
	if err != nil {
		return err
	}
	// After the timeout, most commands can run all the same.
	for end := time.Now().Add(forkTimeout); ; {
		_, err := unix.Poll([]unix.PollFd{{Fd: int32(pipe[0])}}, int(max(time.Until(end).Milliseconds(), 0)))
		if !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("poll", err)
		}
	}
}
