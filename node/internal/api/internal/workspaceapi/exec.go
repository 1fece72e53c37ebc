package workspaceapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/slurm/stepd"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/workspace/manager"
	"holdfast/sandbox"
)

const maxExecBytes = 1 << 20 // of a request, a line, and each output that is not streamed

// resultLinger is the time that a caller who is still sending input gets to read the result.
const resultLinger = time.Second

func (s *Routes) registerExec(server *core.Server) {
	route := func(id, path, tag, summary string) core.Operation {
		return WorkspaceRoute(core.Operation{
			ID: id, Access: ForOwner, Method: http.MethodPost, Path: path, Tag: tag, Summary: summary, Mutation: true, Long: true,
			Description: "Not idempotent. An error status means that the command did not start. With " + core.NDJSON + ", input and output are streamed.",
			Consumes:    []string{core.JSON, core.NDJSON}, Body: client.ExecRequest{}, MaxBody: 1 << 62, Problems: []string{client.CodeGrantDenied},
			Rate: pipeline.RateWorkspace, Session: sessions.KindCommand,
		})
	}
	core.Register(server, route("exec-task", "/v1/tasks/{id}/exec", "tasks", "Run a command inside a running task"),
		func(ctx context.Context, c *core.Call, in *core.TaskPath) (*core.Reply[client.ExecResult], error) {
			return s.exec(ctx, c, func(command sessions.Request) (*sessions.Session, error) {
				open := s.openTask
				if command.Resumes() {
					open = s.reopenTask
				}
				session, err := open(ctx, c, in.ID)
				if err != nil {
					return nil, err
				}
				return s.manager.AdmitToTask(ctx, s.request(c), command, session)
			})
		})
	core.Register(server, route("exec-workspace", "/v1/workspaces/{name}/exec", "workspaces", "Run a command in a workspace"),
		func(ctx context.Context, c *core.Call, in *WorkspacePath) (*core.Reply[client.ExecResult], error) {
			return s.exec(ctx, c, func(command sessions.Request) (*sessions.Session, error) {
				return s.manager.Open(ctx, s.request(c), in.Name, command)
			})
		})
}

func (s *Routes) openTask(ctx context.Context, c *core.Call, name string) (*sessions.Session, error) {
	task, err := s.findTask(ctx, c, name)
	if err != nil {
		return nil, err
	}
	s.endWithAccount(c, task)
	return s.manager.OpenTask(ctx, s.request(c), task)
}

func (s *Routes) findTask(ctx context.Context, c *core.Call, name string) (*fsm.TaskView, error) {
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
	return task, nil
}

// reopenTask has the caller of a resumable command try again for as long as the task counts as running.
func (s *Routes) reopenTask(ctx context.Context, c *core.Call, name string) (*sessions.Session, error) {
	session, err := s.openTask(ctx, c, name)
	if err == nil || problem.From(err).Code() != client.CodeConflict {
		return session, err
	}
	id, _ := core.TaskID(name) // openTask has checked it
	if task, found := s.state.Task(id); found && task.State == fsm.Running {
		return nil, problem.New(client.CodeUnavailable, "this server cannot reach the node of task %s: try again", id)
	}
	return nil, err
}

// endWithAccount ends a request once a task's owner has lost any part of the host account that it runs as.
func (s *Routes) endWithAccount(c *core.Call, task *fsm.TaskView) {
	var spec fsm.Spec
	err := fsm.Unmarshal(task.SpecBytes, &spec) // OpenTask reports it
	if err != nil || spec.RunAs == nil {
		return
	}
	as, opened := spec.RunAs, c.Resource()
	opened.Refusal = func(*pipeline.Caller) string { return s.manager.Host.WhyReduced(as) }
	c.DependOn(func() pipeline.Resource { return opened })
}

func wantsRawStreams(c *core.Call) bool { return c.R.Header.Get(client.RawStreamsHeader) == "true" }

// readExecRequest also returns the further input of a streamed request. body is nil for any other.
func (s *Routes) readExecRequest(c *core.Call, body *core.IdleReader) (req client.ExecRequest, streams sessions.Streams, p *problem.Error) {
	if body == nil {
		_ = c.W.Controller.SetReadDeadline(s.now().Add(s.limits.BodyTimeout)) // HTTP/3 has its own timeout
		raw, err := io.ReadAll(http.MaxBytesReader(nil, c.R.Body, maxExecBytes))
		if err != nil {
			return req, streams, problem.InvalidAt("body", "%s: stream input above %d bytes", err, maxExecBytes)
		}
		_ = c.W.Controller.SetReadDeadline(time.Time{})
		p = core.Decode(raw, &req)
		return req, streams, p
	}
	body.Idle = s.limits.BodyTimeout
	lines := newInputLines(body, wantsRawStreams(c))
	if !lines.Scan() {
		return req, streams, problem.InvalidAt("body", "must start with a request on one line of up to %d bytes", maxExecBytes)
	}
	body.Done()
	body.Idle = manager.MaxIdleTimeout // nobody has to type
	streams.Interrupt = body.End
	streams.Input = lines.next
	p = core.Decode(lines.Bytes(), &req)
	return req, streams, p
}

func checkExec(req *client.ExecRequest) (sessions.Request, *problem.Error) {
	f := &problem.Faults{Prefix: "body."}
	out := sessions.Request{
		Op: sessions.OpExec, Command: req.Command, Path: req.WorkDir, Terminal: req.Terminal, BuildStep: req.BuildStep,
		BuildMounts: req.BuildMounts, Resume: req.Resume, Timeout: f.Duration("timeout", req.Timeout, 0, fsm.MaxDuration),
	}
	if req.BuildStep {
		out.Env = buildEnvironment(req.Env, f)
	} else {
		out.Env = taskspec.Environment(&client.TaskSpec{Env: req.Env}, f)
	}
	if req.SSH != nil {
		out.SSH = true
		out.TerminalModes = req.SSH.TerminalModes
	}
	if out.SSH && req.BuildStep {
		f.Add("ssh", "cannot be combined with build_step")
	}
	if at := req.Resume; at != nil {
		f.Text("resume.id", at.ID, 16, 64)
		if at.Connection < 1 || at.Input < 0 || at.Output < 0 {
			f.Add("resume", "needs a connection from 1, and positions from 0")
		}
		if out.SSH || req.BuildStep || req.Stdin != "" {
			f.Add("resume", "cannot be combined with ssh, build_step or stdin")
		}
	}
	checkBuildMounts(req.BuildMounts, f)
	req.OutputLimit = int(f.Within("output_limit_bytes", int64(req.OutputLimit), maxExecBytes, maxExecBytes))
	if e, ok := errors.AsType[*sandbox.ErrInvalidSpec](sandbox.Spec{ID: "exec", Command: req.Command}.Validate()); ok {
		f.Add("command", "%s", e.Reason)
	}
	return out, f.Problem()
}

func (s *Routes) exec(ctx context.Context, c *core.Call, open func(sessions.Request) (*sessions.Session, error)) (*core.Reply[client.ExecResult], error) {
	var body *core.IdleReader
	if core.Accepts([]string{core.NDJSON}, c.R.Header.Get("Content-Type")) {
		body = s.duplexBody(c)
	}
	req, streams, p := s.readExecRequest(c, body)
	if p != nil {
		return nil, p
	}
	command, p := checkExec(&req)
	if p != nil {
		return nil, p
	}
	session, err := open(command)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	spec, err := s.manager.Specs.HoldsGrants(c.Caller, session.Task)
	if err != nil {
		return nil, err
	}
	if len(req.BuildMounts) > 0 && !(req.BuildStep && spec.ForBuild()) {
		return nil, problem.InvalidAt("body.build_mounts", "needs build_step, and a workspace whose spec has build")
	}
	if req.Resume != nil && (spec.Slurm == nil || streams.Input == nil) {
		return nil, problem.InvalidAt("body.resume", "is only for a streamed command in a Slurm job")
	}
	logged := req.Command
	if step := stepd.JoinedCommand(req.Command, req.Env); step != nil && spec.Slurm != nil {
		logged = step
	}
	if command.Resumes() {
		s.pipe.Note(c.Caller, c.Op.ID, c.Target, "resumed")
	} else {
		c.Target += fmt.Sprintf(" %.200q", s.logCommand(ctx, c, session.Task, logged))
		s.pipe.Note(c.Caller, c.Op.ID, c.Target, "started") // the end may be days away
	}
	notice := s.manager.SessionNotice(session, spec)
	// From here on a failure is a result: a client may retry after an error status.
	var lost error
	run := func(output func(client.ExecOutput) error) *client.ExecResult {
		streams.Initial, streams.Output = []byte(req.Stdin), output
		result, err := session.Run(ctx, command, streams)
		if err != nil && req.Resume != nil {
			lost = err
			return nil // its caller continues it, and learns the outcome from the node
		}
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
		return &core.Reply[client.ExecResult]{Freshness: core.Freshness{Index: s.state.Index()}, Body: *result}, nil
	}
	if command.SSH || req.Resume != nil {
		defer c.W.AllowPauses(ctx, manager.MaxIdleTimeout)()
	}
	lines := outputLines{to: c.W, raw: wantsRawStreams(c)}
	if lines.raw {
		c.W.Begin(core.Octets)
	} else {
		c.W.Begin(core.NDJSON)
	}
	if err := lines.begin(notice); err != nil {
		return nil, nil // the client is gone
	}
	result := run(lines.send)
	if result != nil {
		_ = lines.send(client.ExecOutput{Result: result}) // likewise, perhaps
		body.Linger(resultLinger)
	}
	if result == nil && callerLeft(ctx, lost) {
		sessions.Feature.Of(s.manager.Host).Leave(ctx, session.Task, *req.Resume)
	}
	return nil, nil
}

// callerLeft reports whether a session has ended at its caller's side, and not at this server or towards the node.
func callerLeft(ctx context.Context, err error) bool {
	return !pipeline.ServerStops(ctx) && (ctx.Err() != nil || !errors.Is(err, sessions.ErrLost))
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

// isBinary reports whether JSON would escape much of an output, at six bytes for each.
func isBinary(output []byte) bool {
	escaped := len(output) - len(bytes.ToValidUTF8(output, nil))
	for _, b := range output {
		if b < ' ' && b != '\n' && b != '\t' {
			escaped++
		}
	}
	return escaped > len(output)/8
}

func (t *execTail) add(out client.ExecOutput) error {
	if isBinary(out.Stdout) || isBinary(out.Stderr) {
		t.buffer.Copies = core.ShownBytes
	}
	t.stdout, t.stderr = t.cut(append(t.stdout, out.Stdout...)), t.cut(append(t.stderr, out.Stderr...))
	return nil
}

func (t *execTail) cut(b []byte) []byte {
	keep, _ := t.buffer.Fit(min(len(b), t.limit)) // the result says that it was truncated
	t.truncated = t.truncated || len(b) > keep
	return b[max(0, len(b)-keep):]
}
