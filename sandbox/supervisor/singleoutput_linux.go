package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// handoverDelay is how long srun waits for remaining processes to close its task's output.
const handoverDelay = 100 * time.Millisecond

// outputCopy carries one stream of a single task, or both if they go to the same place.
type outputCopy struct {
	ours, theirs *os.File
	lines        lineWriter
	done         chan error
}

type outputCopies []*outputCopy

// protectOutputs replaces by pipes those of a single task's files in which it could damage other output.
func (s *step) protectOutputs(files *[3]*os.File) (copies outputCopies, err error) {
	if slices.ContainsFunc(files[:], isTerminal) { // a shell's job control needs the task itself
		return nil, nil
	}
	labelled := s.given.has("label")
	if !labelled && !reopensOutput(s.command) && mayWatchChild(os.Getppid()) {
		return nil, nil // a task that replaces srun has the process ID that its caller knows
	}
	output, _ := files[1].Stat() // nil is the same as no other file
	errorLog, _ := files[2].Stat()
	joined := os.SameFile(output, errorLog) && !labelled
	for fd, info := range []os.FileInfo{1: output, 2: errorLog} {
		if info == nil || fd == 1 && (joined || labelled) || !s.needsCopy(fd, files[fd], info) {
			continue
		}
		if info.Mode().IsRegular() && info.Size() > 0 {
			// An earlier step that opened /dev/stdout has not moved the offset.
			_, _ = files[fd].Seek(0, io.SeekEnd) // a regular file can
		}
		c := &outputCopy{done: make(chan error, 1)}
		c.lines = lineWriter{file: files[fd], unbuffered: s.given.has("unbuffered"), single: true, showsProgress: true}
		if c.ours, c.theirs, err = os.Pipe(); err != nil {
			return nil, err
		}
		enlarge(c.ours)
		files[fd], copies = c.theirs, append(copies, c)
		if joined {
			files[1] = c.theirs // one pipe keeps their order
		}
	}
	return copies, nil
}

// needsCopy reports whether a task could empty a file by opening /dev/stdout, or break up the lines of another step.
// It keeps a new file that is its own standard output, since it may seek there.
func (s *step) needsCopy(fd int, file *os.File, info os.FileInfo) bool {
	callers, _ := os.Stat(fmt.Sprintf("/proc/%d/fd/%d", os.Getppid(), fd))
	shared := !s.fillsJob && os.SameFile(info, callers)
	if !info.Mode().IsRegular() {
		return shared && info.Mode().Type() == os.ModeNamedPipe
	}
	flags, _ := unix.FcntlInt(file.Fd(), unix.F_GETFL, 0) // the file is open
	return shared || fd == 2 || flags&unix.O_APPEND != 0 || info.Size() > 0 && flags&unix.O_RDWR == 0
}

// start follows the start of the task.
func (copies outputCopies) start() {
	for _, c := range copies {
		if isPipe(c.lines.file) {
			signal.Notify(make(chan os.Signal, 1), unix.SIGPIPE) // it is for the task, at its next write
		}
		c.theirs.Close()
		go func() { c.done <- c.run() }()
	}
}

func (c *outputCopy) run() error {
	defer c.ours.Close()
	output := &taskOutput{pipe: c.ours}
	err := c.lines.copyFrom(output)
	if errors.Is(err, unix.EPIPE) {
		return nil
	}
	if output.rest != nil { // a process that the task has left may still write, as when it saves a checkpoint
		if _, err := startTask([]string{"/bin/cat"}, environ{}, [3]*os.File{c.ours, c.lines.file, os.Stderr}, false); err != nil {
			return err
		}
	}
	return err
}

// finish returns once all that the task wrote has been copied.
func (copies outputCopies) finish() (err error) {
	for _, c := range copies {
		_ = c.ours.SetReadDeadline(time.Now().Add(handoverDelay)) // most are closed already
	}
	for _, c := range copies {
		err = cmp.Or(err, <-c.done)
	}
	return err
}
