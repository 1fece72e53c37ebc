package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
)

// A resumable command belongs to its node, not to the request that started it. The node and the
// caller each keep what they have sent until the other has confirmed it, and send it again after a break.

const (
	// ExecInputWindow is the most input of a resumable command that may be unconfirmed, in bytes.
	ExecInputWindow = 512 << 10
	// ExecProgressInterval is the longest pause between two ExecProgress lines.
	ExecProgressInterval = 5 * time.Second

	// firstTolerance applies until the node has named the task's.
	firstTolerance = time.Minute
	// reconnectPause is the least time between the starts of two requests.
	reconnectPause = 500 * time.Millisecond
)

// ErrNotRunning is wrapped by ExecResumable if the task has ended or has not started in time, and the command has certainly not run.
var ErrNotRunning = errors.New("the task is not running")

// ExecResume names a resumable command, and says where a request continues it.
type ExecResume struct {
	ID         string `json:"id" minLength:"16" maxLength:"64" doc:"Random, and the same in each request for the command"`
	Connection int64  `json:"connection" doc:"Counts the requests from 1. Each replaces the earlier ones"`
	Started    bool   `json:"started,omitempty" doc:"A receipt has arrived, so the command must not start if the node does not know it"`
	Input      int64  `json:"input,omitempty" doc:"The bytes of input before this request's first"`
	Output     int64  `json:"output,omitempty" doc:"The bytes of both outputs that the caller has"`
}

// ExecProgress goes from the caller of a resumable command to its node. It replaces ExecInput.EOF.
type ExecProgress struct {
	Output   int64  `json:"output" doc:"The bytes of both outputs that the caller has"`
	InputEnd *int64 `json:"input_end,omitempty" doc:"The bytes of all input, once that has ended"`
}

// ExecReceipt goes the other way.
type ExecReceipt struct {
	Input           int64 `json:"input" doc:"The bytes of input that the command has been given"`
	ToleranceMillis int64 `json:"tolerance_ms" doc:"How long the command waits for a caller who has lost the connection"`
}

// ExecResumable is Exec for a command in a Slurm job that goes on if its server stops. It continues through any
// server within the job's tolerance, and loses or repeats no byte. It does not use streams.Controls.
// reconnecting is called after each loss of a working connection.
func (c *Client) ExecResumable(ctx context.Context, task string, req ExecRequest, streams *ExecStreams, reconnecting func()) (*ExecResult, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	r := &resumption{streams: streams, fail: fail, size: req.Terminal, at: ExecResume{ID: rand.Text()}, tolerance: firstTolerance}
	r.changed = sync.NewCond(&r.mu)
	defer context.AfterFunc(ctx, r.close)()
	defer r.close()
	for lostAt := time.Now(); ; {
		pause := time.After(reconnectPause)
		result, heard, err := r.connect(ctx, c, task, req)
		at, tolerance := r.position()
		switch {
		case err == nil:
			return result, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case at.Connection == 1 && !mayResumeAfter(err):
			return nil, markNotRunning(err)
		case !mayResumeAfter(err):
			return nil, err
		case heard:
			lostAt = time.Now()
			reconnecting()
		case time.Since(lostAt) > tolerance:
			return nil, fmt.Errorf("no server has reached the job within %s: %w", tolerance, err)
		}
		select {
		case <-pause:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// markNotRunning takes the error of a command's only request. After an earlier one, the command might have run.
func markNotRunning(err error) error {
	if HasCode(err, CodeConflict) {
		return notRunningError{err}
	}
	return err
}

// notRunningError has only the server's text, which says more than ErrNotRunning's.
type notRunningError struct{ error }

func (e notRunningError) Unwrap() []error { return []error{e.error, ErrNotRunning} }

// mayResumeAfter is false for a refusal, such as that of a task which has ended.
func mayResumeAfter(err error) bool {
	p, answered := errors.AsType[*Problem](err)
	if !answered {
		return !errors.Is(err, ErrUntrusted)
	}
	return p.Status >= http.StatusInternalServerError || p.Status == http.StatusTooManyRequests
}

// resumption is the caller's end of a resumable command. One goroutine reads the caller's input,
// and each connection has another, which reports the progress.
type resumption struct {
	streams *ExecStreams
	fail    context.CancelCauseFunc // for an error of the caller's streams
	begin   sync.Once

	mu        sync.Mutex
	changed   *sync.Cond
	at        ExecResume
	input     []byte // from at.Input on
	inputEnd  *int64
	size      *TerminalSize
	tolerance time.Duration
	current   *resumedConnection // nil between two
	closed    bool
}

// resumedConnection is one request. Its fields belong to resumption.mu.
type resumedConnection struct {
	*resumption
	sent  int64 // the position of its next input
	heard bool
	news  chan struct{} // has room for one
}

func (r *resumption) position() (ExecResume, time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.at, r.tolerance
}

// update changes the state, and wakes whoever may have to act on that.
func (r *resumption) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	r.changed.Broadcast()
	if r.current != nil {
		select {
		case r.current.news <- struct{}{}:
		default:
		}
	}
}

func (r *resumption) close() { r.update(func() { r.closed = true }) }

// connect makes one request, and reports whether it has reached the command.
func (r *resumption) connect(ctx context.Context, c *Client, task string, req ExecRequest) (result *ExecResult, heard bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn := &resumedConnection{resumption: r, news: make(chan struct{}, 1)}
	r.update(func() {
		r.at.Connection++
		r.current, conn.sent = conn, r.at.Input
		req.Resume, req.Terminal = new(r.at), r.size
	})
	controls := make(chan ExecInput)
	go conn.report(ctx, controls, req.Terminal)
	result, err = c.Exec(ctx, task, req, &ExecStreams{
		Stdin: conn, Stdout: countedOutput{r, r.streams.Stdout}, Stderr: countedOutput{r, r.streams.Stderr}, Controls: controls,
		Started: func(notice string) { r.begin.Do(func() { r.start(notice) }) },
		receipt: conn.takeReceipt,
	})
	r.update(func() { r.current, heard = nil, conn.heard })
	return result, heard, err
}

func (r *resumption) start(notice string) {
	if r.streams.Started != nil {
		r.streams.Started(notice)
	}
	go r.readInput()
}

// readInput stays within ExecInputWindow.
func (r *resumption) readInput() {
	var err error
	if r.streams.Stdin == nil {
		err = io.EOF
	}
	for buf := make([]byte, rawStdinBytes); err == nil; {
		open := r.awaitSpace(len(buf))
		if !open {
			return
		}
		var n int
		n, err = r.streams.Stdin.Read(buf)
		r.update(func() { r.input = append(r.input, buf[:n]...) })
	}
	if !errors.Is(err, io.EOF) {
		r.fail(fmt.Errorf("read standard input: %w", err))
		return
	}
	r.update(func() { r.inputEnd = new(r.at.Input + int64(len(r.input))) })
}

func (r *resumption) awaitSpace(bytes int) (open bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for !r.closed && len(r.input)+bytes > ExecInputWindow {
		r.changed.Wait()
	}
	return !r.closed
}

// Read returns the input that this connection has yet to send. It has no end, which ExecProgress tells instead.
func (c *resumedConnection) Read(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.current == c {
		if unsent := c.input[c.sent-c.at.Input:]; len(unsent) > 0 {
			n := copy(b, unsent)
			c.sent += int64(n)
			return n, nil
		}
		c.changed.Wait()
	}
	return 0, io.ErrClosedPipe
}

// takeReceipt keeps the input that this connection has not sent, even if an earlier one has: the node counts its bytes.
// The node sends another receipt once those have come.
func (c *resumedConnection) takeReceipt(receipt ExecReceipt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heard, c.at.Started, c.tolerance = true, true, time.Duration(receipt.ToleranceMillis)*time.Millisecond
	if confirmed := min(receipt.Input, c.sent); confirmed > c.at.Input {
		c.input, c.at.Input = c.input[confirmed-c.at.Input:], confirmed
		c.changed.Broadcast()
	}
}

// report sends the progress whenever it changes, and the terminal's size.
func (c *resumedConnection) report(ctx context.Context, controls chan<- ExecInput, size *TerminalSize) {
	tick := time.NewTicker(ExecProgressInterval)
	defer tick.Stop()
	var last ExecProgress
	sizes := c.streams.Resize
	for due := true; ; {
		c.mu.Lock()
		progress, latestSize := ExecProgress{Output: c.at.Output, InputEnd: c.inputEnd}, c.size
		c.mu.Unlock()
		line, to := ExecInput{Progress: &progress}, controls
		if latestSize != size {
			line.Resize = latestSize
		} else if !due && progress == last {
			to = nil
		}
		select {
		case to <- line:
			last, size, due = progress, latestSize, false
		case resized, open := <-sizes:
			if !open {
				sizes = nil
				continue
			}
			c.update(func() { c.size = &resized })
		case <-c.news:
		case <-tick.C:
			due = true
		case <-ctx.Done():
			return
		}
	}
}

// countedOutput counts what has reached one of the caller's outputs.
type countedOutput struct {
	resumption *resumption
	to         io.Writer // may be nil
}

func (o countedOutput) Write(b []byte) (int, error) {
	if o.to != nil {
		if n, err := o.to.Write(b); err != nil {
			o.resumption.fail(err)
			return n, err
		}
	}
	o.resumption.update(func() { o.resumption.at.Output += int64(len(b)) })
	return len(b), nil
}
