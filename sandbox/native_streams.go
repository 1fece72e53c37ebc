package sandbox

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/stdio"
)

// openStreams makes the command's streams and returns its ends. An output is a
// pipe even when nobody listens: the command shall hold no descriptor on a mount
// of the host, not even of its /dev/null.
//
// We keep those ends too: their last close would wake us when the command ends,
// and have us compete for the processor with the init that is to say how.
func (c *initProcess) openStreams() (theirs []*os.File, err error) {
	if c.stdin, err = stdio.NewStdin(); err != nil {
		return nil, err
	}
	for i, name := range stdio.OutputNames {
		c.outputs[i], c.inputs[i], err = openOutput(name, c.who.host)
		if err != nil {
			return nil, err
		}
	}
	return []*os.File{c.stdin, c.inputs[0], c.inputs[1]}, nil
}

func (c *initProcess) closeStreams() {
	linux.CloseFiles([]*os.File{c.stdin, c.outputs[0], c.outputs[1], c.inputs[0], c.inputs[1]})
}

// carry returns the streams from the init's outputs to the writers.
func (c *initProcess) carry(out Streams) (streams []*stdio.Stream) {
	writers := [2]io.Writer{out.Stdout, out.Stderr}
	for i, w := range writers {
		if i == 1 && stdio.Same(out.Stdout, out.Stderr) {
			linux.CloseFiles([]*os.File{c.outputs[1], c.inputs[1]})
			break
		}
		streams = append(streams, stdio.NewStream(stdio.OutputNames[i], c.outputs[i], w))
	}
	return streams
}

func openOutput(name string, user User) (r, w *os.File, err error) {
	// Not os.Pipe: it would make the command's end non-blocking too.
	var p [2]int
	if err := unix.Pipe2(p[:], unix.O_CLOEXEC); err != nil {
		return nil, nil, fmt.Errorf("make a pipe for %s: %w", name, err)
	}
	w = os.NewFile(uintptr(p[1]), name)
	_, err = unix.FcntlInt(uintptr(p[0]), unix.F_SETFL, unix.O_NONBLOCK)
	if err == nil {
		// Programs open /dev/stderr: the pipe must belong to them.
		err = unix.Fchown(p[1], int(user.UID), int(user.GID))
	}
	if err != nil {
		unix.Close(p[0])
		w.Close()
		return nil, nil, fmt.Errorf("give %s to the task's user: %w", name, err)
	}
	return os.NewFile(uintptr(p[0]), name), w, nil
}
