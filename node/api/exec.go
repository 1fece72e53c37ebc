package api

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/jpillora/backoff"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/share"
	"holdfast/sandbox"
)

const (
	maxExecBytes = 1 << 20     // of a request, a line, and each output that is not streamed
	attemptWait  = time.Minute // for a task to start or resume
)

var errTaskEnded = errors.New("the task has ended")

func init() {
	addRoutes(func(s *server) {
		route := func(id, path, tag, summary string) operation {
			return workspaceRoute(operation{
				id: id, access: forOwner, method: http.MethodPost, path: path, tag: tag, summary: summary, mutation: true, long: true,
				description: "Not idempotent. An error status means that the command did not start. With " + ndjson + ", input and output are streamed.",
				consumes:    []string{jsonType, ndjson}, body: client.ExecRequest{}, maxBody: 1 << 62, problems: []string{client.CodeGrantDenied},
				rate: pipeline.RateWorkspace, session: sessions.KindCommand,
			})
		}
		register(s, route("exec-task", "/v1/tasks/{id}/exec", "tasks", "Run a command inside a running task"),
			func(ctx context.Context, c *call, in *TaskPath) (*reply[client.ExecResult], error) {
				return s.exec(ctx, c, func() (*sessions.Session, error) { return s.openTask(ctx, c, in.ID) })
			})
		register(s, route("exec-workspace", "/v1/workspaces/{name}/exec", "workspaces", "Run a command in a workspace"),
			func(ctx context.Context, c *call, in *WorkspacePath) (*reply[client.ExecResult], error) {
				return s.exec(ctx, c, func() (*sessions.Session, error) { return s.openWorkspace(ctx, c, in.Name, attemptWait) })
			})
	})
}

// openAttempt connects to a task's current attempt, waiting for it to start.
func (s *server) openAttempt(ctx context.Context, id fsm.TaskID, wait time.Duration) (*sessions.Session, error) {
	kind := cmp.Or(callOf(ctx).op.session, sessions.KindSave)
	expired := time.After(wait)
	// The last pause adds to the start that the caller sees: by a fifth at most.
	pause := backoff.Backoff{Min: 2 * time.Millisecond, Max: 250 * time.Millisecond, Factor: 1.2}
	for {
		task, ok := s.host.State.Task(id)
		if !ok || task.State.Terminal() {
			return nil, errTaskEnded
		}
		user, p := sessionUser(callOf(ctx), task)
		if p != nil {
			return nil, p
		}
		why := "it is still queued"
		if task.State == fsm.Running {
			session, err := sessions.Feature.Of(s.host).OpenKind(ctx, task, kind)
			if err == nil {
				session.User = user
			}
			if !errors.Is(err, sessions.ErrNotReady) {
				return session, err
			}
			why = err.Error()
		}
		select {
		case <-time.After(pause.Duration()):
		case <-expired:
			return nil, newProblem(client.CodeConflict, "task %s is not ready after %s (%s): check it with holdfast get %[1]s", id, wait, why)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (s *server) openTask(ctx context.Context, c *call, name string) (*sessions.Session, error) {
	id, err := taskID(name)
	if err != nil {
		return nil, err
	}
	c.target = id.String()
	if _, err := s.barrier(ctx, ReadParams{}); err != nil {
		return nil, err
	}
	task, ok := s.visibleTask(c, id)
	if !ok {
		return nil, noTask(id)
	}
	if err := s.authorizeOwned(c, c.op.id, pipeline.Resource{Kind: "task", Name: c.target, Owner: task.Owner, Namespace: namespaceOf(task)}); err != nil {
		return nil, err
	}
	session, err := s.openAttempt(ctx, id, attemptWait)
	if err == errTaskEnded {
		return nil, newProblem(client.CodeConflict, "task %s has ended (%s): exec needs a running task", id, s.whyEnded(id))
	}
	return session, err
}

// holdsGrants returns a task's spec if the policy would let the caller submit it
// now: a command in its sandbox can use all of its mounts, secrets and hosts.
func (s *server) holdsGrants(c *call, task *fsm.TaskView) (*fsm.Spec, error) {
	spec := new(fsm.Spec)
	if err := fsm.Unmarshal(task.SpecBytes, spec); err != nil {
		return nil, err
	}
	s.withCurrentHosts(task, spec)
	caller := *c.Caller
	caller.Namespace = namespaceOf(task)
	if refused := s.cfg.Grants.Check(c.Principal, caller.PolicyRole(), spec); len(refused) > 0 {
		return nil, newProblem(client.CodeGrantDenied, "task %s has a grant that the policy does not allow you (%s): %s", task.ID, refused[0].Location, refused[0].Message)
	}
	return spec, nil
}

// duplexBody prepares a request whose response may come before its body ends.
func (s *server) duplexBody(c *call) *idleReader {
	if c.r.ProtoMajor == 1 {
		_ = c.w.rc.EnableFullDuplex()           // only an in-process writer lacks it
		c.w.Header().Set("Connection", "close") // an interrupted read spoils it
	}
	body := &idleReader{c: c, idle: s.limits.BodyTimeout, now: s.cfg.Now}
	body.done()
	return body
}

// readExecRequest also returns the further input of a streamed request.
func (s *server) readExecRequest(c *call) (req client.ExecRequest, streams sessions.Streams, p *problem) {
	if !accepts([]string{ndjson}, c.r.Header.Get("Content-Type")) {
		_ = c.w.rc.SetReadDeadline(s.cfg.Now().Add(s.limits.BodyTimeout)) // HTTP/3 has its own timeout
		raw, err := io.ReadAll(http.MaxBytesReader(nil, c.r.Body, maxExecBytes))
		if err != nil {
			return req, streams, invalidAt("body", "%s: stream input above %d bytes", err, maxExecBytes)
		}
		_ = c.w.rc.SetReadDeadline(time.Time{})
		p = decode(raw, &req)
		return req, streams, p
	}
	body := s.duplexBody(c)
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, maxExecBytes)
	if !lines.Scan() {
		return req, streams, invalidAt("body", "must start with a request on one line of up to %d bytes", maxExecBytes)
	}
	body.done()
	body.idle = maxIdleTimeout // nobody has to type
	streams.Interrupt = body.end
	streams.Input = func() (in client.ExecInput, err error) {
		if !lines.Scan() {
			return in, cmp.Or(lines.Err(), io.EOF)
		}
		if err := json.Unmarshal(lines.Bytes(), &in); err != nil {
			return in, fmt.Errorf("invalid input line: %w", err)
		}
		return in, nil
	}
	p = decode(lines.Bytes(), &req)
	return req, streams, p
}

func checkExec(req *client.ExecRequest) (sessions.Request, *problem) {
	f := &faults{prefix: "body."}
	out := sessions.Request{
		Op: sessions.OpExec, Command: req.Command, Path: req.WorkDir, Terminal: req.Terminal,
		Env: environment(&client.TaskSpec{Env: req.Env}, f), Timeout: lasting(f, "timeout", req.Timeout, 0, fsm.MaxDuration),
	}
	req.OutputLimit = int(within(f, "output_limit_bytes", int64(req.OutputLimit), maxExecBytes, maxExecBytes))
	if e, ok := errors.AsType[*sandbox.ErrInvalidSpec](sandbox.Spec{ID: "exec", Command: req.Command}.Validate()); ok {
		f.add("command", "%s", e.Reason)
	}
	return out, f.problem()
}

func (s *server) exec(ctx context.Context, c *call, open func() (*sessions.Session, error)) (*reply[client.ExecResult], error) {
	req, streams, p := s.readExecRequest(c)
	if p != nil {
		return nil, p
	}
	command, p := checkExec(&req)
	if p != nil {
		return nil, p
	}
	session, err := open()
	if err != nil {
		return nil, err
	}
	defer session.Close()
	spec, err := s.holdsGrants(c, session.Task)
	if err != nil {
		return nil, err
	}
	c.target += fmt.Sprintf(" %.200q", strings.Join(req.Command, " "))
	s.pipe.Audit.Note(c.Principal, c.Source, c.op.id, c.target, "started") // the end may be days away
	notice := s.sessionNotice(session, spec)
	// From here on a failure is a result: a client may retry after an error status.
	run := func(output func(client.ExecOutput) error) *client.ExecResult {
		streams.Initial, streams.Output = []byte(req.Stdin), output
		result, err := session.Run(ctx, command, streams)
		if err != nil {
			result = sessions.Lost(err)
		}
		result.Attempt, result.Notice = int(session.Task.Attempt), notice
		c.target += fmt.Sprintf(" exit %d", result.ExitCode)
		return result
	}
	if streams.Input == nil {
		tail := newExecTail(c.buffers, req.OutputLimit)
		result := run(tail.add)
		result.Stdout, result.Stderr, result.Truncated = string(tail.stdout), string(tail.stderr), tail.truncated
		return &reply[client.ExecResult]{Freshness{Index: s.host.State.Index()}, *result}, nil
	}
	c.w.begin(ndjson)
	send := func(out client.ExecOutput) error { return cmp.Or(json.NewEncoder(c.w).Encode(out), c.w.Flush()) }
	if send(client.ExecOutput{Notice: notice}) == nil {
		_ = send(client.ExecOutput{Result: run(send)}) // the client may be gone
	}
	return nil, nil
}

// execTail keeps the end of a command's outputs: less of it while its namespace has no memory left.
type execTail struct {
	limit          int
	buffer         share.Buffer
	stdout, stderr []byte
	truncated      bool
}

func newExecTail(account *share.Account, limit int) *execTail {
	return &execTail{limit: limit, buffer: share.Buffer{Account: account, Copies: 2}}
}

func (t *execTail) add(out client.ExecOutput) error {
	t.stdout, t.stderr = t.cut(append(t.stdout, out.Stdout...)), t.cut(append(t.stderr, out.Stderr...))
	return nil
}

func (t *execTail) cut(b []byte) []byte {
	keep, _ := t.buffer.Fit(min(len(b), t.limit)) // the result says that it was truncated
	t.truncated = t.truncated || len(b) > keep
	return b[max(0, len(b)-keep):]
}
