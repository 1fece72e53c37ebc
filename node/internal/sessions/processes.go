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
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/node/rpc"
	"holdfast/sandbox"
)

// The node's memory holds the processes' output, and no workspace is charged for it.
const (
	maxRunning = 32
	maxEnded   = 16 // the most recent are kept
)

// processTable holds an attempt's background processes. They belong to no session,
// so they outlive connections, servers and leaders, but not the sandbox.
type processTable struct {
	starting sync.Mutex // makes the limit and the tags exact; taken before mu

	mu    sync.Mutex
	all   []*process // oldest first
	ended []*process // in the order of their ends
}

type process struct {
	info    client.Process // as at the start
	handle  *sandbox.Process
	output  *outputLog
	writing chan struct{} // held during a write; nil without standard input

	done    chan struct{} // closed when the next two are set
	result  client.ExecResult
	endedAt time.Time
}

func (p *process) running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

func (p *process) describe() client.Process {
	info := p.info
	if !p.running() {
		info.Result, info.EndedAt = &p.result, &p.endedAt
	}
	info.OutputBytes = p.output.size()
	return info
}

func (t *processTable) list() client.ProcessList {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := client.ProcessList{Processes: []client.Process{}}
	for _, p := range t.all {
		list.Processes = append(list.Processes, p.describe())
	}
	return list
}

// find returns the newest process with the ID or else the tag, or else the PID.
func (t *processTable) find(name string) (*process, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for field := range 3 {
		for _, p := range slices.Backward(t.all) {
			if name == [...]string{p.info.ID, p.info.Tag, strconv.Itoa(p.info.PID)}[field] {
				return p, nil
			}
		}
	}
	return nil, rpc.Errorf(rpc.CodeNotFound, "the workspace has no process %.130q: processes end when it stops or moves, and only the last %d that ended are kept; see holdfast workspace ps", name, maxEnded)
}

func (t *processTable) admit(tag string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.all)-len(t.ended) >= maxRunning {
		return fmt.Errorf("the workspace has %d background processes, the most at one time: end one with holdfast workspace kill", maxRunning)
	}
	if tag != "" && slices.ContainsFunc(t.all, func(p *process) bool { return p.info.Tag == tag && p.running() }) {
		return fmt.Errorf("a running process has the tag %q: end it with holdfast workspace kill, or choose another tag", tag)
	}
	return nil
}

func (t *processTable) add(p *process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all = append(t.all, p)
}

func (t *processTable) finish(p *process, result client.ExecResult, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p.result = result
	p.endedAt = now
	close(p.done)
	p.output.close()
	t.ended = append(t.ended, p)
	if len(t.ended) > maxEnded {
		t.all = slices.DeleteFunc(t.all, func(p *process) bool { return p == t.ended[0] })
		t.ended = slices.Delete(t.ended, 0, 1)
	}
}

// startProcess leaves one goroutine, which ends with the process or the sandbox.
func (in *target) startProcess(req Request) (client.Process, error) {
	t := &in.ops.processes
	t.starting.Lock()
	defer t.starting.Unlock()
	if err := t.admit(req.Tag); err != nil {
		return client.Process{}, err
	}
	req.NoInput = !req.OpenStdin && req.Terminal == nil
	handle, wait, err := in.launch(context.Background(), req)
	if err != nil {
		return client.Process{}, err
	}
	p := &process{handle: handle, output: newOutputLog(), done: make(chan struct{}), info: client.Process{
		ID: "p" + strings.ToLower(rand.Text()[:7]), PID: handle.PID(), Tag: req.Tag, Command: req.Command, Env: map[string]string{},
		WorkDir: in.command(req).WorkDir, Terminal: req.Terminal != nil, StartedAt: in.Host.Now().UTC(),
	}}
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
		t.finish(p, result, in.Host.Now().UTC())
	}()
	if p.info.PID == 0 {
		<-p.done // it could not be executed
	}
	return p.describe(), nil
}

func (in *target) controlProcess(ctx context.Context, req Request) (client.Process, error) {
	p, err := in.ops.processes.find(req.Process)
	switch {
	case err != nil:
		return client.Process{}, err
	case req.Op == OpInput:
		err = p.input(ctx, *cmp.Or(req.Input, &client.ExecInput{}))
	case req.Op == OpSignal && req.Signal != "":
		p.handle.Signal(unix.SignalNum(req.Signal))
	case req.Op == OpSignal:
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
	case !p.running():
		return errors.New("the process has ended")
	case p.writing == nil:
		return errors.New("the process has no standard input: start it with --stdin or --tty (open_stdin or terminal)")
	case in.Resize != nil:
		p.handle.Resize(in.Resize.Rows, in.Resize.Columns)
	}
	if len(in.Stdin) == 0 && !in.EOF {
		return nil
	}
	select {
	case p.writing <- struct{}{}:
		defer func() { <-p.writing }()
	case <-ctx.Done():
		return errors.New("the request was interrupted, and no input was written")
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
	}
	if !stop() {
		<-interrupted
		_ = p.handle.SetWriteDeadline(time.Time{})
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the request was interrupted after %d of %d bytes of input", n, len(in.Stdin))
	case err != nil && len(in.Stdin) > 0:
		return fmt.Errorf("the process's standard input was closed after %d of %d bytes", n, len(in.Stdin))
	}
	return nil
}

// attach writes client.ProcessOutput as JSON lines.
func (in *target) attach(ctx context.Context, req Request, w io.Writer) error {
	p, err := in.ops.processes.find(req.Process)
	if err != nil {
		return err
	}
	lines := json.NewEncoder(w)
	if err := lines.Encode(client.ProcessOutput{Process: p.info.ID}); err != nil {
		return err
	}
	if err := p.output.read(ctx, req.Offset, req.Follow, func(out client.ProcessOutput) error { return lines.Encode(out) }); err != nil {
		return err
	}
	return lines.Encode(client.ProcessOutput{End: true, Result: p.describe().Result})
}
