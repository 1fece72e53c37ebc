// Package stdio has the standard streams of a sandbox's command, on the node's side.
package stdio

import (
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	copySize = 32 << 10 // bytes per read
	// drainTime bounds how long Wait waits for the writers after the last
	// process of the attempt is gone: what is left is one pipe full per stream.
	drainTime = 5 * time.Second
)

var errLate = fmt.Errorf("still open %s after the task ended: it was not fully read, or an outside process holds it", drainTime/2)

// Buffers has those for copying, as *[]byte.
var Buffers = sync.Pool{New: func() any { b := make([]byte, copySize); return &b }}

// Stream carries one output from the command's pipe to a writer. Whoever has put
// a value into busy owns the pipe's content, the writer and err.
type Stream struct {
	name string
	r    *os.File
	W    io.Writer     // may be replaced before Run
	busy chan struct{} // holds one
	over chan struct{} // closed when it is nobody's any more
	err  error         // of the writer
}

// NewStream returns a stream from a non-blocking pipe. A nil writer discards.
func NewStream(name string, r *os.File, w io.Writer) *Stream {
	if w == nil {
		w = io.Discard
	}
	return &Stream{name: name, r: r, W: w, busy: make(chan struct{}, 1), over: make(chan struct{})}
}

// Close closes the pipe's end, which ends Run.
func (s *Stream) Close() { s.r.Close() }

// OutputNames are in the order of their descriptors.
var OutputNames = [2]string{"stdout", "stderr"}

// Same says whether both outputs go to one writer: then one pipe keeps their
// order, and one goroutine writes.
func Same(a, b io.Writer) (equal bool) {
	defer func() { _ = recover() }() // a comparable type may hold a value that is not
	return a != nil && reflect.TypeOf(a).Comparable() && a == b
}

// Run copies until Finish has been there and the pipe's end is closed. After the writer failed it goes on
// reading, so that the command does not hang on a full pipe.
func (s *Stream) Run() {
	rc, err := s.r.SyscallConn()
	for err == nil {
		var buf *[]byte
		n := 0
		// What is taken from the pipe is in someone's hands at any time.
		err = rc.Read(func(fd uintptr) bool {
			select {
			case s.busy <- struct{}{}:
			case <-s.over:
				return false // the close is on its way
			}
			buf = Buffers.Get().(*[]byte)
			if n = readSome(fd, *buf); n > 0 {
				return true
			}
			Buffers.Put(buf)
			<-s.busy
			return false
		})
		if err == nil {
			s.write((*buf)[:n])
			Buffers.Put(buf)
			<-s.busy
		}
	}
}

// readSome returns how much it read without waiting.
func readSome(fd uintptr, buf []byte) int {
	for {
		n, err := unix.Read(int(fd), buf)
		if !errors.Is(err, unix.EINTR) {
			return max(n, 0)
		}
	}
}

// write passes on what was read, unless the writer has failed.
func (s *Stream) write(b []byte) {
	if s.err != nil {
		return
	}
	if n, err := s.W.Write(b); err != nil {
		s.err = err
	} else if n < len(b) {
		s.err = io.ErrShortWrite
	}
}

// fullPipe is what the kernel lets a pipe hold. So much is taken whatever the clock
// says: it goes on while the node stands still.
const fullPipe = 1 << 20

// drain takes what is left in the pipe when its writers are gone. Where the
// command passed its end to a process outside, through a socket in a granted
// folder, it may never run dry.
func (s *Stream) drain() {
	rc, err := s.r.SyscallConn()
	if err != nil {
		return
	}
	buf := Buffers.Get().(*[]byte)
	defer Buffers.Put(buf)
	taken := 0
	for begun := time.Now(); taken < fullPipe || time.Since(begun) < drainTime/2; {
		n := 0
		// Not written in there: a writer that hangs would hold up the close.
		if err := rc.Control(func(fd uintptr) { n = readSome(fd, *buf) }); err != nil || n == 0 {
			return
		}
		s.write((*buf)[:n])
		taken += n
	}
	if s.err == nil {
		s.err = errLate
	}
}

// Finish takes the rest of the streams after the attempt is over. Their
// goroutines, which would have to be woken for it, are not asked.
func Finish(streams []*Stream) (message string) {
	var cuts []string
	limit := time.NewTimer(drainTime)
	defer limit.Stop()
	late := false
	for _, s := range streams {
		cut := s.finish(limit.C, &late)
		if cut != "" {
			cuts = append(cuts, fmt.Sprintf("%s was cut off: %s", s.name, cut))
		}
	}
	return strings.Join(cuts, "; ")
}

func (s *Stream) finish(limit <-chan time.Time, late *bool) (cut string) {
	defer close(s.over)
	mine := false // and for ever: nobody else reads any more
	select {
	case s.busy <- struct{}{}:
		mine = true
	default:
		if *late {
			break
		}
		select {
		case s.busy <- struct{}{}:
			mine = true
		case <-limit:
			*late = true
			select {
			case s.busy <- struct{}{}: // both were there: the node stood still
				mine = true
			default:
			}
		}
	}
	if !mine {
		return fmt.Sprintf("its reader took nothing for %s", drainTime)
	}
	if s.drain(); s.err != nil {
		return s.err.Error()
	}
	return ""
}

// NewStdin makes a file in memory for the input: no goroutine has to feed it,
// and it ends where it ends.
func NewStdin() (*os.File, error) {
	fd, err := unix.MemfdCreate("stdin", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING|unix.MFD_NOEXEC_SEAL)
	if errors.Is(err, unix.EINVAL) { // before Linux 6.3
		fd, err = unix.MemfdCreate("stdin", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	}
	if err != nil {
		return nil, fmt.Errorf("make stdin: %w", err)
	}
	return os.NewFile(uintptr(fd), "stdin"), nil
}

// FillStdin writes the input, past the position that the command shares, and
// seals it.
func FillStdin(stdin *os.File, input []byte) error {
	var err error
	if len(input) > 0 {
		_, err = stdin.WriteAt(input, 0)
	}
	if err == nil {
		_, err = unix.FcntlInt(stdin.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_SEAL|unix.F_SEAL_SHRINK|unix.F_SEAL_GROW|unix.F_SEAL_WRITE)
	}
	if err != nil {
		return fmt.Errorf("fill stdin: %w", err)
	}
	return nil
}
