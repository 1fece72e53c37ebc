package workspaceapi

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
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/display"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/share"
	"holdfast/node/internal/taskspec"
	"holdfast/sandbox"
)

const (
	maxExecBytes = 1 << 20     // of a request, a line, and each output that is not streamed
	attemptWait  = time.Minute // for a task to start or resume
)

var ErrTaskEnded = errors.New("the task has ended")

func (s *Routes) registerExec() {
	route := func(id, path, tag, summary string) core.Operation {
		return WorkspaceRoute(core.Operation{
			ID: id, Access: ForOwner, Method: http.MethodPost, Path: path, Tag: tag, Summary: summary, Mutation: true, Long: true,
			Description: "Not idempotent. An error status means that the command did not start. With " + core.NDJSON + ", input and output are streamed.",
			Consumes:    []string{core.JSON, core.NDJSON}, Body: client.ExecRequest{}, MaxBody: 1 << 62, Problems: []string{client.CodeGrantDenied},
			Rate: pipeline.RateWorkspace, Session: sessions.KindCommand,
		})
	}
	core.Register(s.Server, route("exec-task", "/v1/tasks/{id}/exec", "tasks", "Run a command inside a running task"),
		func(ctx context.Context, c *core.Call, in *core.TaskPath) (*core.Reply[client.ExecResult], error) {
			return s.exec(ctx, c, func() (*sessions.Session, error) { return s.openTask(ctx, c, in.ID) })
		})
	core.Register(s.Server, route("exec-workspace", "/v1/workspaces/{name}/exec", "workspaces", "Run a command in a workspace"),
		func(ctx context.Context, c *core.Call, in *WorkspacePath) (*core.Reply[client.ExecResult], error) {
			return s.exec(ctx, c, func() (*sessions.Session, error) {
				return s.openWorkspace(ctx, c, in.Name, sessions.Request{Op: sessions.OpExec})
			})
		})
}

// OpenAttempt connects to a task's current attempt, waiting for it to start.
func (s *Routes) OpenAttempt(ctx context.Context, id fsm.TaskID, wait time.Duration) (*sessions.Session, error) {
	kind := cmp.Or(core.CallOf(ctx).Op.Session, sessions.KindSave)
	expired := time.After(wait)
	// The last pause adds to the start that the caller sees: by a fifth at most.
	pause := backoff.Backoff{Min: 2 * time.Millisecond, Max: 250 * time.Millisecond, Factor: 1.2}
	for {
		task, ok := s.Host.State.Task(id)
		if !ok || task.State.Terminal() {
			return nil, ErrTaskEnded
		}
		user, p := sessionUser(core.CallOf(ctx), task)
		if p != nil {
			return nil, p
		}
		why := "it is still queued"
		if task.State == fsm.Running {
			session, err := sessions.Feature.Of(s.Host).OpenKind(ctx, task, kind)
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
			return nil, problem.New(client.CodeConflict, "task %s is not ready after %s (%s): check it with holdfast get %[1]s", id, wait, why)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (s *Routes) openTask(ctx context.Context, c *core.Call, name string) (*sessions.Session, error) {
	id, err := core.TaskID(name)
	if err != nil {
		return nil, err
	}
	c.Target = id.String()
	if _, err := s.Barrier(ctx, core.ReadParams{}); err != nil {
		return nil, err
	}
	task, ok := s.VisibleTask(c, id)
	if !ok {
		return nil, core.NoTask(id)
	}
	if err := s.authorizeOwned(c, c.Op.ID, pipeline.Resource{Kind: "task", Name: c.Target, Owner: task.Owner, Namespace: display.NamespaceOf(task)}); err != nil {
		return nil, err
	}
	session, err := s.OpenAttempt(ctx, id, attemptWait)
	if err == ErrTaskEnded {
		return nil, problem.New(client.CodeConflict, "task %s has ended (%s): exec needs a running task", id, s.whyEnded(id))
	}
	return session, err
}

// HoldsGrants returns a task's spec if the policy would let the caller submit it
// now: a command in its sandbox can use all of its mounts, secrets and hosts.
func (s *Routes) HoldsGrants(c *core.Call, task *fsm.TaskView) (*fsm.Spec, error) {
	spec := new(fsm.Spec)
	if err := fsm.Unmarshal(task.SpecBytes, spec); err != nil {
		return nil, err
	}
	s.withCurrentHosts(task, spec)
	caller := *c.Caller
	caller.Namespace = display.NamespaceOf(task)
	if refused := s.specs.Grants.Check(c.Principal, caller.PolicyRole(), spec); len(refused) > 0 {
		return nil, problem.New(client.CodeGrantDenied, "task %s has a grant that the policy does not allow you (%s): %s", task.ID, refused[0].Location, refused[0].Message)
	}
	return spec, nil
}

// readExecRequest also returns the further input of a streamed request.
func (s *Routes) readExecRequest(c *core.Call) (req client.ExecRequest, streams sessions.Streams, p *problem.Error) {
	if !core.Accepts([]string{core.NDJSON}, c.R.Header.Get("Content-Type")) {
		_ = c.W.Controller.SetReadDeadline(s.Now().Add(s.Limits.BodyTimeout)) // HTTP/3 has its own timeout
		raw, err := io.ReadAll(http.MaxBytesReader(nil, c.R.Body, maxExecBytes))
		if err != nil {
			return req, streams, problem.InvalidAt("body", "%s: stream input above %d bytes", err, maxExecBytes)
		}
		_ = c.W.Controller.SetReadDeadline(time.Time{})
		p = core.Decode(raw, &req)
		return req, streams, p
	}
	body := s.DuplexBody(c)
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, maxExecBytes)
	if !lines.Scan() {
		return req, streams, problem.InvalidAt("body", "must start with a request on one line of up to %d bytes", maxExecBytes)
	}
	body.Done()
	body.Idle = maxIdleTimeout // nobody has to type
	streams.Interrupt = body.End
	streams.Input = func() (in client.ExecInput, err error) {
		if !lines.Scan() {
			return in, cmp.Or(lines.Err(), io.EOF)
		}
		if err := json.Unmarshal(lines.Bytes(), &in); err != nil {
			return in, fmt.Errorf("invalid input line: %w", err)
		}
		return in, nil
	}
	p = core.Decode(lines.Bytes(), &req)
	return req, streams, p
}

func checkExec(req *client.ExecRequest) (sessions.Request, *problem.Error) {
	f := &problem.Faults{Prefix: "body."}
	out := sessions.Request{
		Op: sessions.OpExec, Command: req.Command, Path: req.WorkDir, Terminal: req.Terminal,
		Env: taskspec.Environment(&client.TaskSpec{Env: req.Env}, f), Timeout: f.Duration("timeout", req.Timeout, 0, fsm.MaxDuration),
	}
	req.OutputLimit = int(f.Within("output_limit_bytes", int64(req.OutputLimit), maxExecBytes, maxExecBytes))
	if e, ok := errors.AsType[*sandbox.ErrInvalidSpec](sandbox.Spec{ID: "exec", Command: req.Command}.Validate()); ok {
		f.Add("command", "%s", e.Reason)
	}
	return out, f.Problem()
}

func (s *Routes) exec(ctx context.Context, c *core.Call, open func() (*sessions.Session, error)) (*core.Reply[client.ExecResult], error) {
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
	spec, err := s.HoldsGrants(c, session.Task)
	if err != nil {
		return nil, err
	}
	c.Target += fmt.Sprintf(" %.200q", strings.Join(req.Command, " "))
	s.Pipe.Audit.Note(c.Principal, c.Source, c.Op.ID, c.Target, "started") // the end may be days away
	notice := s.sessionNotice(session, spec)
	// From here on a failure is a result: a client may retry after an error status.
	run := func(output func(client.ExecOutput) error) *client.ExecResult {
		streams.Initial, streams.Output = []byte(req.Stdin), output
		result, err := session.Run(ctx, command, streams)
		if err != nil {
			result = sessions.Lost(err)
		}
		result.Attempt, result.Notice = int(session.Task.Attempt), notice
		c.Target += fmt.Sprintf(" exit %d", result.ExitCode)
		return result
	}
	if streams.Input == nil {
		tail := newExecTail(c.Buffers, req.OutputLimit)
		result := run(tail.add)
		result.Stdout, result.Stderr, result.Truncated = string(tail.stdout), string(tail.stderr), tail.truncated
		return &core.Reply[client.ExecResult]{Freshness: core.Freshness{Index: s.Host.State.Index()}, Body: *result}, nil
	}
	c.W.Begin(core.NDJSON)
	send := func(out client.ExecOutput) error { return cmp.Or(json.NewEncoder(c.W).Encode(out), c.W.Flush()) }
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

// sessionUser returns the user that a request names for its session with a task, or "".
func sessionUser(c *core.Call, task *fsm.TaskView) (string, *problem.Error) {
	user := c.R.Header.Get(client.UserHeader)
	if user == "" {
		return "", nil
	}
	if len(user) > taskspec.MaxUserBytes || !taskspec.UserAndGroup.MatchString(user) {
		return "", problem.InvalidAt("header."+client.UserHeader, "must be USER or USER:GROUP, each a name or a number")
	}
	if spec := decodeWorkspaceSpec(task.SpecBytes); spec == nil || spec.Runtime == "" { // an older node would ignore it
		return "", problem.InvalidAt("header."+client.UserHeader, "the sandbox has one user: acting as another needs --runtime gvisor")
	}
	return user, nil
}
