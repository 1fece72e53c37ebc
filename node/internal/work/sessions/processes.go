package sessions

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/sandbox"
)

type process struct {
	info        client.Process // as at the start
	handle      command
	output      *outputLog
	writing     chan struct{} // held during a write; nil without standard input
	inputClosed bool          // guarded by writing

	done    chan struct{} // closed when the next two are set
	result  client.ExecResult
	endedAt time.Time

	collected atomic.Bool // somebody has read to its result, or has killed it

	// Guarded by processTable.mu.
	recordBytes int64
	release     func() // gives back the memory of the record and the first outputStep
	kept        bool   // after its end, that memory is a lasting claim
	unreadUntil time.Time
	keepsResult bool // it was started as E2B's commands are; see resultLife
	resultUntil time.Time
}

func (p *process) running() bool { return !isClosed(p.done) }

func (p *process) describe() client.Process {
	info := p.info
	if !p.running() {
		info.Result, info.EndedAt = &p.result, &p.endedAt
	}
	info.OutputBytes = p.output.size()
	return info
}

// startProcess leaves one goroutine, which ends with the process or the sandbox.
func (in *target) startProcess(ctx context.Context, req Request) (client.Process, error) {
	t := in.processes
	p, err := t.admit(ctx, req)
	if err != nil {
		return client.Process{}, err
	}
	t.starting.Lock()
	defer t.starting.Unlock()
	if err := t.checkTag(req.Tag); err != nil {
		t.abandon(p)
		return client.Process{}, err
	}
	req.NoInput = !req.OpenStdin && req.Terminal == nil
	launch := in.launch
	if req.SpareChildren && req.Timeout > 0 {
		launch = in.launchSparing
	}
	handle, wait, err := launch(context.Background(), req)
	if err != nil {
		t.abandon(p)
		return client.Process{}, err
	}
	p.handle = handle
	p.info = client.Process{
		ID: "p" + strings.ToLower(rand.Text()[:7]), PID: handle.PID(), Tag: req.Tag, Command: req.Command, Env: map[string]string{},
		WorkDir: in.command(req).WorkDir, Terminal: req.Terminal != nil, StartedAt: in.now().UTC(),
	}
	for _, entry := range req.Env {
		name, value, _ := strings.Cut(entry, "=")
		p.info.Env[name] = value
	}
	if !req.NoInput {
		p.writing = make(chan struct{}, 1)
	}
	t.add(p)
	go func() {
		result := wait(logWriter{log: p.output}, logWriter{log: p.output, stderr: true})
		result.Attempt = int(in.Ref().Attempt)
		t.finish(p, result, in.now().UTC())
	}()
	if p.info.PID == 0 {
		<-p.done // it could not be executed
		p.collected.Store(true)
	}
	return p.describe(), nil
}

// launchSparing is launch with a timeout that kills only the command's own process.
func (in *target) launchSparing(ctx context.Context, req Request) (command, func(stdout, stderr io.Writer) client.ExecResult, error) {
	timeout := req.Timeout
	req.Timeout = 0
	handle, wait, err := in.launch(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	timer := time.AfterFunc(timeout, handle.KillCommand)
	return handle, func(stdout, stderr io.Writer) client.ExecResult {
		result := wait(stdout, stderr)
		if !timer.Stop() && result.Reason == string(sandbox.EndSignal) {
			return resultOf(sandbox.Result{Reason: sandbox.EndTimeout, Message: "the command timed out"})
		}
		return result
	}, nil
}

func (in *target) controlProcess(ctx context.Context, req Request) (client.Process, error) {
	p, err := in.processes.find(req.Process)
	switch {
	case err != nil:
		return client.Process{}, err
	case req.Op == OpInput:
		err = p.input(ctx, *cmp.Or(req.Input, &client.ExecInput{}))
	case req.Op == OpSignal && req.Signal != "":
		if req.Signal == "SIGKILL" {
			p.collected.Store(true)
		}
		p.handle.Signal(unix.SignalNum(req.Signal))
	case req.Op == OpSignal:
		p.collected.Store(true)
		p.handle.Terminate()
		p.output.release()
		select {
		case <-p.done:
		case <-ctx.Done():
		}
	}
	return p.describe(), err
}

func (p *process) input(ctx context.Context, in client.ExecInput) error {
	switch {
	case in.CloseStdout || in.Signal != "":
		return errors.New("close_stdout and signal are only for a streamed exec: signal a background process with holdfast workspace kill")
	case !p.running():
		return errors.New("the process has ended")
	case p.writing == nil:
		return errors.New("the process has no standard input: start it with --stdin or --tty (open_stdin or terminal)")
	case in.Resize != nil:
		p.handle.Resize(in.Resize.Rows, in.Resize.Columns)
	}
	empty := len(in.Stdin) == 0 && !in.EOF
	if empty && p.info.Tag != OneCommandTag {
		return nil
	}
	select {
	case p.writing <- struct{}{}:
		defer func() { <-p.writing }()
	case <-ctx.Done():
		return errors.New("the request was interrupted, and no input was written")
	}
	if empty { // a retried run_command asks whether an earlier try has sent everything
		if p.inputClosed {
			return errors.New("the process's standard input is closed")
		}
		return nil
	}
	// A process that does not read must not hold the session after its caller has left.
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		_ = p.handle.SetWriteDeadline(time.Unix(1, 0)) // it may be closed
		close(interrupted)
	})
	n, err := p.handle.Write(in.Stdin)
	if err == nil && in.EOF {
		p.handle.CloseStdin()
		p.inputClosed = true
	}
	if !stop() {
		<-interrupted
		_ = p.handle.SetWriteDeadline(time.Time{})
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the request was interrupted after %d of %d bytes of input", n, len(in.Stdin))
	case err != nil && len(in.Stdin) > 0:
		p.inputClosed = true
		return fmt.Errorf("the process's standard input was closed after %d of %d bytes", n, len(in.Stdin))
	}
	return nil
}

// attach writes client.ProcessOutput as JSON lines.
func (in *target) attach(ctx context.Context, req Request, w io.Writer) error {
	p, err := in.processes.find(req.Process)
	if err != nil {
		return err
	}
	lines := json.NewEncoder(w)
	if err := lines.Encode(client.ProcessOutput{Process: p.info.ID}); err != nil {
		return err
	}
	if req.Last > 0 {
		select {
		case <-p.done:
		case <-ctx.Done():
			return ctx.Err()
		}
		req.Offset = max(0, p.output.size()-req.Last)
	}
	if err := p.output.read(ctx, req.Offset, req.Follow, func(out client.ProcessOutput) error { return lines.Encode(out) }); err != nil {
		return err
	}
	result := p.describe().Result
	err = lines.Encode(client.ProcessOutput{End: true, Result: result})
	if err == nil && result != nil {
		p.collected.Store(true)
	}
	return err
}
