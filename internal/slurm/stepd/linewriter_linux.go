package stepd

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// largePipeBytes is what a single task's pipe holds, so that a read gets a write of that size in one piece.
	largePipeBytes = 256 << 10
	// atomicPipeBytes is what any pipe keeps in one piece.
	atomicPipeBytes = 4 << 10
	// maxLineBytes bounds an unfinished line, which takes the job's memory.
	maxLineBytes = 256 << 10
	// resumeDelay is how long a task has to continue a write that a full pipe may have interrupted.
	resumeDelay = 200 * time.Millisecond
)

// lineWriter copies a task's output to a file that others write to. It writes text in whole lines, and binary data as it comes.
// It fails only once nobody reads, so that a full disk under a log kills no task.
type lineWriter struct {
	file       *os.File
	unbuffered bool
	// single is for the only task of a step, whose writes stay whole. Several tasks may wait for each other, so none of them may keep the lock.
	single bool
	// alone means that no other process writes to the file if it is a pipe, so a write of any size stays whole.
	alone bool

	toPipe bool
	input  pipeReader

	mu        sync.Mutex
	lock      appendLock
	keepUntil time.Time // the lock, for the rest of an interrupted write
	held      []byte    // an unfinished line
	isBinary  bool      // the stream has had a NUL byte
	err       error     // the first
}

// copyFrom returns at the end of the output.
func (w *lineWriter) copyFrom(output *taskOutput) error {
	if w.single {
		w.lock.open(w.file)
	}
	capacity := cmp.Or(pipeControl(output.pipe, unix.F_GETPIPE_SZ, 0), largePipeBytes)
	w.input = pipeReader{output: output, measures: w.lock.table != nil}
	w.toPipe = !w.alone && isPipe(w.file)
	_, err := io.CopyBuffer(w, &w.input, make([]byte, capacity))
	return cmp.Or(err, w.close())
}

func isPipe(file *os.File) bool {
	info, err := file.Stat()
	return err == nil && info.Mode().Type() == os.ModeNamedPipe
}

// enlarge leaves a pipe as it is if the user's pipes have used up the kernel's allowance.
func enlarge(pipe *os.File) { pipeControl(pipe, unix.F_SETPIPE_SZ, largePipeBytes) }

// pipeControl is fcntl, and returns 0 if that fails. It avoids Fd, which could disable the pipe's deadlines.
func pipeControl(pipe *os.File, command, argument int) (result int) {
	if raw, err := pipe.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { result, _ = unix.FcntlInt(fd, command, argument) })
	}
	return max(result, 0)
}

// Write takes all that one read has found in the pipe. Unless the pipe was full, that ends with one of the task's writes.
func (w *lineWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := len(w.held)
	w.held = append(w.held, b...)
	w.isBinary = w.isBinary || bytes.IndexByte(b, 0) >= 0
	switch end := bytes.LastIndexByte(b, '\n'); {
	case w.unbuffered || w.isBinary:
		w.flush(len(w.held))
	case end >= 0:
		w.flush(before + end + 1)
	case len(w.held) > maxLineBytes:
		w.flush(len(w.held))
	}
	if w.input.mayBeCut && w.lock.held {
		w.awaitRest()
	} else {
		w.lock.release()
	}
	if errors.Is(w.err, unix.EPIPE) {
		return 0, w.err
	}
	return len(b), nil
}

// awaitRest keeps the other steps out of the file until the next read, or for resumeDelay.
func (w *lineWriter) awaitRest() {
	w.keepUntil = time.Now().Add(resumeDelay)
	time.AfterFunc(resumeDelay, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if !time.Now().Before(w.keepUntil) {
			w.lock.release()
		}
	})
}

// flush leaves the lock to its caller.
func (w *lineWriter) flush(size int) {
	for rest := w.held[:size]; len(rest) > 0; {
		w.lock.acquire()
		part := len(rest)
		if w.toPipe && !w.isBinary && part > atomicPipeBytes {
			part = cmp.Or(bytes.LastIndexByte(rest[:atomicPipeBytes], '\n')+1, atomicPipeBytes)
		}
		_, err := w.file.Write(rest[:part])
		w.err, rest = cmp.Or(w.err, err), rest[part:]
	}
	w.held = append(w.held[:0], w.held[size:]...)
}

func (w *lineWriter) close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.flush(len(w.held))
	w.lock.close()
	return w.err
}
