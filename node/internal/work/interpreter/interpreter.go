package interpreter

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	_ "embed" // for the kernel
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"
	"unicode/utf8"

	"holdfast/client"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/work/sessions"
)

//go:embed kernel.py
var kernel string

//go:embed results.py
var results string

const (
	tagPrefix = "code-context-"
	// DefaultLanguage needs no Jupyter kernel.
	DefaultLanguage = "python"

	maxRequestBytes  = 512 << 10 // what a process accepts as one input
	maxEventBytes    = 32 << 20
	maxStderrBytes   = 2 << 10
	interruptTimeout = 5 * time.Second
	probeTimeout     = 10 * time.Second
)

var (
	validName = lazyregexp.New(`^[a-z0-9][a-z0-9+#_-]{0,63}$`)
	errDone   = errors.New("the execution has ended")

	languageAliases = map[string]string{"js": "javascript", "ts": "typescript"}
)

// Context is a kernel with its variables. A language's default context has its name as the ID.
type Context struct {
	ID       string `json:"id"`
	Language string `json:"language"`
	Dir      string `json:"cwd"`

	// Env, if set, is the environment of a workspace that has got the context with another's
	// memory. Run gives the context those of its variables that are new to it.
	Env map[string]string `json:"-"`

	process *client.Process
}

// StartedWith returns a variable of the Workspace.Env with which the context was started.
func (c Context) StartedWith(variable string) string { return c.process.Env[variable] }

// Event is something that code produced. Line has it whole, in E2B's format, to which
// nothing may be added: the Python SDK fails on an unknown field of a result.
type Event struct {
	Type string `json:"type"` // stdout, stderr, result, error or number_of_executions
	Text string `json:"text"`

	PNG  []byte `json:"png"`
	JPEG []byte `json:"jpeg"`

	Name      string `json:"name"`
	Value     string `json:"value"`
	Traceback string `json:"traceback"`

	Line []byte `json:"-"`
}

// Workspace is where contexts run.
type Workspace struct {
	API  *client.Client
	Name string
	Env  map[string]string // for the contexts that it starts
}

// IsKernel reports whether a process is a context.
func IsKernel(p client.Process) bool {
	return strings.HasPrefix(p.Tag, tagPrefix) && len(p.Command) == 4
}

// Contexts lists the running contexts.
func (w Workspace) Contexts(ctx context.Context) ([]Context, error) {
	list, err := w.API.Processes(ctx, w.Name)
	if err != nil {
		return nil, err
	}
	contexts := []Context{}
	for _, p := range list.Processes {
		if IsKernel(p) && p.Result == nil {
			contexts = append(contexts, Context{ID: strings.TrimPrefix(p.Tag, tagPrefix), Language: p.Command[3], Dir: p.WorkDir, process: &p})
		}
	}
	return contexts, nil
}

// Find returns a running context, or an error with client.CodeNotFound.
func (w Workspace) Find(ctx context.Context, id string) (Context, error) {
	contexts, err := w.Contexts(ctx)
	for _, c := range contexts {
		if c.ID == id {
			return c, nil
		}
	}
	return Context{}, cmp.Or(err, error(pipeline.Errorf(client.CodeNotFound, "code context %.70q does not exist, or ended when its sandbox stopped: create a new one", id)))
}

// Open returns the context with c's ID, and starts it as c says unless it runs.
func (w Workspace) Open(ctx context.Context, c Context) (Context, error) {
	c.Language = strings.ToLower(cmp.Or(strings.TrimSpace(c.Language), DefaultLanguage))
	c.Language = cmp.Or(languageAliases[c.Language], c.Language)
	if c.ID = cmp.Or(c.ID, c.Language); !validName.MatchString(c.Language) {
		return c, pipeline.Errorf(client.CodeInvalid, "%.70q is not the name of a language", c.Language)
	}
	if running, err := w.Find(ctx, c.ID); err == nil {
		return running, nil
	}
	env := map[string]string{"HOLDFAST_KERNEL_RESULTS": results}
	maps.Copy(env, w.Env)
	p, err := w.API.StartProcess(sessions.LogAs(ctx, "(start an interpreter for "+c.Language+")"), w.Name, client.ProcessRequest{
		Command: []string{"python3", "-c", kernel, c.Language}, Env: env, WorkDir: c.Dir, OpenStdin: true, Tag: tagPrefix + c.ID,
	})
	if err != nil {
		if running, missing := w.Find(ctx, c.ID); missing == nil { // another call was faster
			return running, nil
		}
		return c, err
	}
	if p.Result != nil && p.Result.Reason == "start_failed" {
		return c, w.explainFailedStart(ctx, c, p.Result.Message)
	}
	c.process, c.Dir = p, p.WorkDir
	c.process.OutputBytes = 0 // a failed start has something to say
	return c, nil
}

// explainFailedStart tells a missing Python from a directory that cannot be entered, since both give the same result.
func (w Workspace) explainFailedStart(ctx context.Context, c Context, message string) error {
	probe := client.ExecRequest{Command: []string{"python3", "--version"}, Env: w.Env, WorkDir: "/", Timeout: client.Duration(probeTimeout), OutputLimit: 64}
	r, err := w.API.ExecWorkspace(sessions.LogAs(ctx, "(look for Python)"), w.Name, probe, nil)
	switch {
	case err != nil:
		return pipeline.Errorf(client.CodeConflict, "the code context could not start: %s", message)
	case r.Reason == "start_failed":
		return pipeline.Errorf(client.CodeConflict, "running code needs python3 (3.9 or later) in the sandbox: use an image that has it (%s)", r.Message)
	}
	return pipeline.Errorf(client.CodeInvalid, "the code context cannot start in %.200q: choose a directory that exists, and that the sandbox's user may enter (%s)", c.Dir, message)
}

// Close ends a context and all that it started.
func (w Workspace) Close(ctx context.Context, c Context) error {
	_, err := w.API.SignalProcess(ctx, w.Name, c.process.ID, "")
	return err
}

type request struct {
	ID   string            `json:"id"`
	Code *string           `json:"code,omitempty"` // without it, the request with this ID is interrupted
	Env  map[string]string `json:"env,omitempty"`
	Base map[string]string `json:"base,omitempty"` // see Context.Env
}

// NotStartedError is the error of code whose context was starting, or busy with other code, until the caller gave up.
type NotStartedError struct {
	PID   int // of the context
	cause error
}

func (e *NotStartedError) Unwrap() error { return e.cause }

func (e *NotStartedError) Error() string {
	return fmt.Sprintf("the code did not start in time: the interpreter is still starting, or busy with an earlier cell that may ignore its interrupt. "+
		"Try again later, or run the command `kill -9 %d`, which ends the interpreter and loses its variables", e.PID)
}

// Run executes code after what the context is already running, and passes on its
// events. An exception is an event. If ctx ends or emit fails, the code is interrupted.
func (w Workspace) Run(ctx context.Context, c Context, code string, env map[string]string, emit func(Event) error) error {
	events := newEventReader(ctx, emit)
	send := func(ctx context.Context, r request) error {
		line, _ := json.Marshal(r) // only strings
		if len(line) >= maxRequestBytes {
			return pipeline.Errorf(client.CodeTooLarge, "the code exceeds %d KiB: upload it as a file", maxRequestBytes>>10)
		}
		return w.API.SendProcessInput(ctx, w.Name, c.process.ID, client.ExecInput{Stdin: append(line, '\n')})
	}
	attached, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var stderr LastBytes
	result, err := w.API.AttachProcess(attached, w.Name, c.process.ID, client.AttachOptions{
		Offset: c.process.OutputBytes, Stdout: events, Stderr: &stderr,
		Attached: func() {
			// A kernel that has ended refuses input, and its result says why.
			if err := send(sessions.LogAs(attached, code), request{events.id, &code, env, c.Env}); err != nil && !client.IsConflict(err) {
				stop(err)
			}
		},
		Dropped: func(int64) { stop(errors.New("the code wrote faster than its output was read: print less")) },
	})
	switch {
	case errors.Is(err, errDone):
		return nil
	case client.IsConflict(err): // the workspace has stopped, and input would start it
		return err
	case err == nil && result != nil && sessions.EndedByStop(result):
		return errors.New("the code context ended because its sandbox was stopped or moved, and its variables are lost")
	case err == nil && result != nil:
		return fmt.Errorf("the code context ended (%s, exit code %d), and its variables are lost; if it ran out of memory, raise the limit. %s",
			result.Reason, result.ExitCode, strings.ToValidUTF8(string(bytes.TrimSpace(stderr)), ""))
	}
	interrupting, cancel := context.WithTimeout(context.WithoutCancel(ctx), interruptTimeout)
	defer cancel()
	_ = send(interrupting, request{ID: events.id}) // the sandbox may be gone
	if ctx.Err() != nil && !events.started {
		return &NotStartedError{PID: c.process.PID, cause: context.Cause(ctx)}
	}
	return cmp.Or(context.Cause(attached), err)
}

// eventReader picks one request's events out of the kernel's output, which it may
// join in the middle of a line. A line is a request's ID, a space and an event.
type eventReader struct {
	id      string
	emit    func(Event) error
	started bool // the kernel has given the code its number
	partial []byte
	buffer  share.Buffer
}

func newEventReader(ctx context.Context, emit func(Event) error) *eventReader {
	return &eventReader{id: rand.Text(), emit: emit, buffer: share.Buffer{Account: share.AccountOf(ctx), Copies: 2}}
}

func (r *eventReader) Write(p []byte) (int, error) {
	for piece := range bytes.Lines(p) {
		if r.partial = append(r.partial, piece...); len(r.partial) > maxEventBytes {
			return 0, fmt.Errorf("a result exceeds %d MiB: write it to a file", maxEventBytes>>20)
		}
		if _, err := r.buffer.Fit(len(r.partial)); err != nil {
			return 0, fmt.Errorf("a result is too large for now: %w", err)
		}
		if !bytes.HasSuffix(piece, []byte("\n")) {
			break
		}
		line, ours := bytes.CutPrefix(r.partial, []byte(r.id+" "))
		e := Event{Line: line}
		if r.partial = nil; !ours || !utf8.Valid(line) || json.Unmarshal(line, &e) != nil {
			continue
		}
		if e.Type == "end_of_execution" {
			return 0, errDone
		}
		r.started = r.started || e.Type == "number_of_executions"
		if err := r.emit(e); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// LastBytes is an io.Writer that keeps the end of an output, for a message.
type LastBytes []byte

func (b *LastBytes) Write(p []byte) (int, error) {
	*b = append(*b, p...)
	*b = (*b)[max(0, len(*b)-maxStderrBytes):]
	return len(p), nil
}
