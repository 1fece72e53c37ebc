package api

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/share"
)

const (
	maxTagBytes  = 128
	listingBytes = 8 << 20 // what a list of files or processes is charged, before its size is known
)

// insideRoute describes an operation inside a workspace's sandbox. path follows the workspace's own.
func insideRoute(method, path string, op operation) operation {
	op.method, op.path, op.access = method, "/v1/workspaces/{name}"+path, forOwner
	op.mutation, op.long, op.rate = method != http.MethodGet, true, pipeline.RateWorkspace
	op.session = cmp.Or(op.session, sessions.KindCommand)
	op.problems = append(op.problems, client.CodeGrantDenied)
	return workspaceRoute(op)
}

func init() {
	addRoutes(func(s *server) {
		register(s, insideRoute(http.MethodPost, "/processes", operation{
			id: "start-process", status: http.StatusCreated, body: client.ProcessRequest{}, maxBody: maxExecBytes,
			summary:     "Start a background process in a workspace",
			description: "It runs until it exits, times out or is signalled, or the workspace stops. A command that cannot be executed has a result at once.",
		}), s.startProcess)
		register(s, insideRoute(http.MethodGet, "/processes", operation{
			id: "list-processes", summary: "List a workspace's background processes", description: "Returns the running processes and the last 16 that ended, oldest first.",
		}), func(ctx context.Context, c *call, in *WorkspacePath) (*reply[client.ProcessList], error) {
			return callWorkspace[client.ProcessList](ctx, s, c, in.Name, sessions.Request{Op: sessions.OpProcesses})
		})
		register(s, insideRoute(http.MethodGet, "/processes/{process}", operation{
			id: "get-process", summary: "Show a background process", description: "It has a result once it has ended.",
		}), func(ctx context.Context, c *call, in *ProcessPath) (*reply[client.Process], error) {
			return callWorkspace[client.Process](ctx, s, c, in.Name, sessions.Request{Op: sessions.OpProcess, Process: in.Process})
		})
		register(s, insideRoute(http.MethodGet, "/processes/{process}/output", operation{
			id: "attach-process", session: sessions.KindStream, produces: ndjson, summary: "Stream a background process's output",
			description: "Lines have stdout or stderr in base64, and the offset from which to continue after a lost connection. " +
				"The last has end and, if the process has ended, its result. About the last 256 KiB are retained; dropped counts what was missed.",
		}), func(ctx context.Context, c *call, in *attachInput) (*written, error) {
			return nil, s.streamLines(ctx, c, in.Name, sessions.Request{Op: sessions.OpAttach, Process: in.Process, Offset: in.Offset, Follow: in.Follow})
		})
		register(s, insideRoute(http.MethodPost, "/processes/{process}/signal", operation{
			id: "signal-process", body: client.SignalRequest{}, summary: "Signal or end a background process",
			description: "Without a signal, the response comes once the process and all that it started have ended.",
		}), s.signalProcess)
		register(s, insideRoute(http.MethodPost, "/processes/{process}/input", operation{
			id: "write-process-input", body: client.ExecInput{}, maxBody: maxExecBytes, summary: "Send input to a background process",
			description: "Resizes its terminal, writes stdin (base64), and closes standard input, in that order. It waits while the process does not read.",
		}), s.writeProcessInput)
	})
}

// ProcessPath is the path of one background process.
type ProcessPath struct {
	WorkspacePath
	Process string `path:"process" maxLength:"128" doc:"Its ID, tag or PID"`
}

type attachInput struct {
	ProcessPath
	Offset int64 `query:"offset" minimum:"0" doc:"Of the first byte, counting both outputs"`
	Follow bool  `query:"follow" default:"true" doc:"Continue until the process ends"`
}

// WorkspaceChange is the input of a mutation inside a workspace.
type WorkspaceChange struct {
	Keyed
	WorkspacePath
	RawBody []byte `contentType:"application/json"`
}

type processChange struct {
	Keyed
	ProcessPath
	RawBody []byte `contentType:"application/json"`
}

// decodeChange reads a mutation's body, and returns the key by which the workspace's
// node recognizes a retry.
func (s *server) decodeChange(c *call, key string, body []byte, v any) (string, error) {
	(&idleReader{c: c}).done() // the body is here, and the workspace may have to start
	if p := decode(body, v); p != nil {
		return "", p
	}
	if key == "" {
		return "", nil
	}
	id, err := s.changeID(c, key, []any{c.r.URL.Path, body})
	return hex.EncodeToString(id[:]), err
}

// enterWorkspace opens a session for a request, and completes it. Whoever may not use
// the workspace's grants can still read /work, to rescue files, and end processes.
func (s *server) enterWorkspace(ctx context.Context, c *call, name string, req *sessions.Request) (*sessions.Session, error) {
	session, err := s.openWorkspace(ctx, c, name, attemptWait)
	if err != nil {
		return nil, err
	}
	_, denied := s.holdsGrants(c, session.Task)
	switch req.Op {
	case sessions.OpRead, sessions.OpStat, sessions.OpList, sessions.OpWatch, sessions.OpProcesses, sessions.OpProcess, sessions.OpSignal:
	default:
		if denied != nil {
			session.Close()
			return nil, denied
		}
	}
	// The rest of the sandbox holds secrets and the node's directories.
	req.Anywhere = denied == nil && s.pipe.Check(c.Caller, "exec-workspace", pipeline.Resource{Kind: "workspace", Name: name, Owner: session.Task.Owner}) == nil
	return session, nil
}

// callWorkspace performs a request that has a single reply.
func callWorkspace[T any](ctx context.Context, s *server, c *call, name string, req sessions.Request) (*reply[T], error) {
	if req.Op == sessions.OpList || req.Op == sessions.OpProcesses {
		if p := asOverloaded(c.buffers.Take(ctx, listingBytes, share.MaxWait)); p != nil {
			return nil, p
		}
	}
	session, err := s.enterWorkspace(ctx, c, name, &req)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	out := &reply[T]{Freshness: Freshness{Index: s.host.State.Index()}}
	return out, session.Call(ctx, req, &out.Body)
}

// streamLines passes on the JSON lines of a request. The response begins with the first.
func (s *server) streamLines(ctx context.Context, c *call, name string, req sessions.Request) error {
	session, err := s.enterWorkspace(ctx, c, name, &req)
	if err != nil {
		return err
	}
	defer session.Close()
	midLine := false
	_, err = session.Run(ctx, req, sessions.Streams{Output: func(out client.ExecOutput) error {
		text := out.Stdout
		if len(text) == 0 && (midLine || c.w.status == 0) {
			return nil
		} else if len(text) == 0 {
			text = []byte("{}\n")
		}
		c.w.begin(ndjson)
		midLine = text[len(text)-1] != '\n'
		_, err := c.w.Write(text)
		return cmp.Or(err, c.w.Flush())
	}})
	if req.Op == sessions.OpWatch && err != nil && c.w.status != 0 && !midLine && ctx.Err() == nil {
		return json.NewEncoder(c.w).Encode(client.FileEvent{Error: asProblem(err).Detail})
	}
	return err
}

func (s *server) startProcess(ctx context.Context, c *call, in *WorkspaceChange) (*reply[client.Process], error) {
	var body client.ProcessRequest
	key, err := s.decodeChange(c, in.Key, in.RawBody, &body)
	if err != nil {
		return nil, err
	}
	req, p := checkExec(&client.ExecRequest{Command: body.Command, Env: body.Env, WorkDir: body.WorkDir, Timeout: body.Timeout, Terminal: body.Terminal})
	if p != nil {
		return nil, p
	}
	if len(body.Tag) > maxTagBytes || strings.ContainsFunc(body.Tag, unicode.IsControl) {
		return nil, invalidAt("body.tag", "must have at most %d bytes, and no control characters", maxTagBytes)
	}
	req.Op, req.Key, req.Tag, req.OpenStdin = sessions.OpStart, key, body.Tag, body.OpenStdin
	req.SpareChildren = body.SpareChildren
	c.target = fmt.Sprintf("%s/%s %.200q", c.Namespace, in.Name, strings.Join(body.Command, " "))
	out, err := callWorkspace[client.Process](ctx, s, c, in.Name, req)
	if err == nil {
		c.target += " as " + out.Body.ID
	}
	return out, err
}

func (s *server) signalProcess(ctx context.Context, c *call, in *processChange) (*reply[client.Process], error) {
	var body client.SignalRequest
	key, err := s.decodeChange(c, in.Key, in.RawBody, &body)
	if err != nil {
		return nil, err
	}
	req := sessions.Request{Op: sessions.OpSignal, Key: key, Process: in.Process}
	if body.Signal != "" {
		req.Signal = "SIG" + strings.TrimPrefix(strings.ToUpper(body.Signal), "SIG")
		if n, err := strconv.Atoi(body.Signal); err == nil {
			req.Signal = unix.SignalName(unix.Signal(n))
		}
		if unix.SignalNum(req.Signal) == 0 {
			return nil, invalidAt("body.signal", "%.20q is not a signal: use a name such as SIGINT, SIGHUP or SIGKILL", body.Signal)
		}
	}
	c.target = fmt.Sprintf("%s/%s %q %s", c.Namespace, in.Name, in.Process, cmp.Or(req.Signal, "end"))
	return callWorkspace[client.Process](ctx, s, c, in.Name, req)
}

func (s *server) writeProcessInput(ctx context.Context, c *call, in *processChange) (*reply[client.Process], error) {
	req := sessions.Request{Op: sessions.OpInput, Process: in.Process, Input: new(client.ExecInput)}
	var err error
	if req.Key, err = s.decodeChange(c, in.Key, in.RawBody, req.Input); err != nil {
		return nil, err
	}
	c.target = fmt.Sprintf("%s/%s %q", c.Namespace, in.Name, in.Process)
	return callWorkspace[client.Process](ctx, s, c, in.Name, req)
}
