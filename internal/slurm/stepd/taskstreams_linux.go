package stepd

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Piped input is read in chunks. A task that does not read its copy holds the others up after inputChunks.
const inputChunkBytes, inputChunks = 32 << 10, 128

// taskStreams connects a node's tasks of a step to its input and output.
type taskStreams struct {
	files      [][3]*os.File // by local rank
	unbuffered bool          // output is copied without waiting for the end of its line
	single     bool          // the step has one task
	relayed    bool          // the standard files lead to srun, and no other process has them

	theirs  []*os.File // the tasks' ends of pipes
	inputs  []*os.File // srun's ends
	outputs []*os.File
	copies  sync.WaitGroup

	mu  sync.Mutex
	err error // the first of any copy of output
}

func newTaskStreams(s *step) *taskStreams {
	return &taskStreams{unbuffered: s.given.has("unbuffered"), single: s.tasks == 1, relayed: s.job.Rank > 0}
}

// open opens every file before a task starts, so that none empties what another has written.
func (t *taskStreams) open(s *step, env environ) error {
	for localID, rank := range s.local().ranks {
		patterns := s.streamsOf(rank, env)
		patterns.relayed = t.relayed
		files, err := patterns.open(s.rankEnviron(localID, env))
		if err == nil && !patterns.opens(patterns.input) && s.tasks > 1 {
			files[0], err = t.addInput()
		}
		label := ""
		if s.given.has("label") {
			label = fmt.Sprintf("%*d: ", len(strconv.Itoa(s.tasks-1)), rank)
		}
		for i, pattern := range []string{patterns.output, cmp.Or(patterns.errors, patterns.output)} {
			// Given a shared file itself, a task would break up others' lines, and empty it by opening /dev/stdout.
			shared := !hasSymbol(pattern, "t")
			if err == nil && (shared || label != "") {
				files[1+i], err = t.addOutput(files[1+i], label)
			}
		}
		if err != nil {
			return err
		}
		t.files = append(t.files, files)
	}
	return nil
}

// streamsOf reads a rank in place of a file as the only task that has the stream.
func (s *step) streamsOf(rank int, env environ) streams {
	patterns := s.streams(env)
	for option, pattern := range map[string]*string{"input": &patterns.input, "output": &patterns.output, "error": &patterns.errors} {
		switch only, err := strconv.Atoi(s.given[option]); {
		case err != nil || only < 0 || only >= s.tasks:
		case only == rank:
			*pattern = ""
		default:
			*pattern = os.DevNull
		}
	}
	return patterns
}

func (t *taskStreams) addInput() (*os.File, error) {
	theirs, err := t.addRemoteInput()
	t.theirs = append(t.theirs, theirs)
	return theirs, err
}

// addRemoteInput returns a pipe with a copy of the input, which its caller closes.
func (t *taskStreams) addRemoteInput() (*os.File, error) {
	theirs, ours, err := os.Pipe()
	t.inputs = append(t.inputs, ours)
	return theirs, err
}

// addOutput returns a pipe that is copied to a file.
func (t *taskStreams) addOutput(file *os.File, label string) (*os.File, error) {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	if t.single {
		enlarge(ours)
	}
	t.theirs, t.outputs = append(t.theirs, theirs), append(t.outputs, ours)
	t.copies.Go(func() {
		defer ours.Close()
		var err error
		if output := (&taskOutput{pipe: ours}); label == "" {
			err = (&lineWriter{file: file, unbuffered: t.unbuffered, single: t.single, alone: t.relayed}).copyFrom(output)
		} else {
			err = copyLabelled(file, output, label)
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.err = cmp.Or(t.err, err)
	})
	return theirs, nil
}

// taskOutput reads a pipe until its deadline, and then what it holds at that moment.
type taskOutput struct {
	pipe *os.File
	rest io.Reader
}

func (o *taskOutput) Read(b []byte) (int, error) {
	if o.rest != nil {
		return o.rest.Read(b)
	}
	n, err := o.pipe.Read(b)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	held, err := unix.IoctlGetUint32(int(o.pipe.Fd()), unix.TIOCINQ)
	o.rest = io.LimitReader(o.pipe, int64(held))
	return 0, cmp.Or(err, o.pipe.SetReadDeadline(time.Time{}))
}

// started follows the start of the last task.
func (t *taskStreams) started() {
	for _, file := range t.theirs {
		file.Close()
	}
	if len(t.inputs) > 0 {
		go copyInput(t.inputs, os.Stdin)
	}
}

// await returns once all that the tasks wrote has been copied. It waits for their remaining processes until a timeout.
func (t *taskStreams) await(timeout time.Duration) error {
	for _, pipe := range t.outputs {
		_ = pipe.SetReadDeadline(time.Now().Add(timeout)) // most are closed already
	}
	t.copies.Wait()
	return t.err
}

// copyInput gives each task all of the input. A write fails only if that task wants no more.
func copyInput(tasks []*os.File, input *os.File) {
	info, err := input.Stat()
	if err != nil || !info.Mode().IsRegular() {
		copyStream(tasks, input)
		return
	}
	start, _ := input.Seek(0, io.SeekCurrent) // a regular file can
	for _, task := range tasks {
		go func() {
			defer task.Close()
			_, err := io.Copy(task, io.NewSectionReader(input, start, math.MaxInt64))
			reportInput(err)
		}()
	}
}

func copyStream(tasks []*os.File, input io.Reader) {
	var queues []chan []byte
	for _, task := range tasks {
		queue := make(chan []byte, inputChunks)
		defer close(queue)
		queues = append(queues, queue)
		go func() {
			defer task.Close()
			for chunk := range queue {
				_, _ = task.Write(chunk)
			}
		}()
	}
	for buffer := make([]byte, inputChunkBytes); ; {
		n, err := input.Read(buffer)
		if err != nil {
			reportInput(err)
			return
		}
		chunk := bytes.Clone(buffer[:n])
		for _, queue := range queues {
			queue <- chunk
		}
	}
}

// reportInput fails the job if its tasks would take a part of their input for all of it. nohup leaves one that cannot be read at all.
func reportInput(err error) {
	if err != nil && err != io.EOF && !errors.Is(err, unix.EPIPE) && !errors.Is(err, unix.EBADF) {
		FailJob("srun: error: " + err.Error())
	}
}
