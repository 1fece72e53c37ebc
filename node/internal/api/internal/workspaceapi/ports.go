package workspaceapi

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"strconv"
	"sync"

	"holdfast/client"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/workspace/manager"
)

func (s *Routes) registerPorts(server *core.Server) {
	op := insideRoute(http.MethodPost, "/ports/{port}/connect", core.Operation{
		ID: taskspec.ConnectPort, Session: sessions.KindStream, Consumes: []string{core.Octets}, MaxBody: 1 << 62, Produces: core.Octets, Summary: "Connect to a TCP port in a workspace",
		Description: "The two bodies are the two directions of the connection, so a proxy must not buffer them. The response begins once the port has accepted. " +
			"With the header " + client.HalfCloseHeader + ": chunked, which the response repeats, its body has a chunked coding of its own, whose last chunk says that the port has finished sending.",
	})
	core.Register(server, op, s.connectPort)

	op.ID, op.Path, op.Tag = taskspec.ConnectTaskPort, "/v1/tasks/{id}/ports/{port}/connect", "tasks"
	op.Summary, op.Description = "Connect to a TCP port in a running task", "It works like connect-port."
	core.Register(server, op, s.connectTaskPort)
}

// PortPath is the path of a TCP port on a workspace's loopback interface.
type PortPath struct {
	WorkspacePath
	Port int `path:"port" minimum:"1" maximum:"65535"`
}

type connectInput struct {
	PortPath
	DryRun bool `query:"dry_run" doc:"Only check the right to connect"`
}

type taskPortPath struct {
	core.TaskPath
	Port   int  `path:"port" minimum:"1" maximum:"65535"`
	DryRun bool `query:"dry_run" doc:"Only check the right to connect"`
}

// endCheck responds to a dry run.
func endCheck(c *core.Call, refusal error) (*core.Written, error) {
	if refusal == nil {
		c.W.Begin(core.Octets)
	}
	return nil, refusal
}

func (s *Routes) connectPort(ctx context.Context, c *core.Call, in *connectInput) (*core.Written, error) {
	c.Target = fmt.Sprintf("%s/%s:%d", c.Namespace, in.Name, in.Port)
	if in.DryRun {
		return endCheck(c, s.manager.CheckPorts(ctx, s.request(c), in.Name))
	}
	return s.relayPort(ctx, c, in.Port, func(req *sessions.Request) (*sessions.Session, error) {
		return s.manager.Enter(ctx, s.request(c), in.Name, req)
	})
}

func (s *Routes) connectTaskPort(ctx context.Context, c *core.Call, in *taskPortPath) (*core.Written, error) {
	if in.DryRun {
		task, err := s.findTask(ctx, c, in.ID)
		if err != nil {
			return nil, err
		}
		return endCheck(c, s.manager.CheckTaskPorts(s.request(c), task))
	}
	return s.relayPort(ctx, c, in.Port, func(*sessions.Request) (*sessions.Session, error) {
		session, err := s.openTask(ctx, c, in.ID)
		c.Target += fmt.Sprint(":", in.Port)
		return session, err
	})
}

func (s *Routes) relayPort(ctx context.Context, c *core.Call, port int, open func(*sessions.Request) (*sessions.Session, error)) (*core.Written, error) {
	body := s.duplexBody(c)
	body.Idle = manager.MaxIdleTimeout
	req := sessions.Request{Op: sessions.OpConnect, Port: uint16(port), Forwarded: true}
	session, err := open(&req)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	defer c.W.AllowPauses(ctx, manager.MaxIdleTimeout)()
	download, finish := io.Writer(c.W), func() {}
	if c.R.Header.Get(client.HalfCloseHeader) == "chunked" {
		req.HalfClose = true
		c.W.Header().Set(client.HalfCloseHeader, "chunked")
		chunks := httputil.NewChunkedWriter(c.W)
		download = chunks
		finish = sync.OnceFunc(func() { _ = cmp.Or(chunks.Close(), c.W.Flush()) }) // the client notices a missing end
	}
	_, err = session.Run(ctx, req, sessions.Streams{
		Input: bodyInputs(body), Interrupt: body.End, HalfClosed: finish,
		Connected: func(maxForwarded int) {
			if maxForwarded > 0 {
				c.W.Header().Set(client.ConnectionLimitHeader, strconv.Itoa(maxForwarded))
			}
			c.W.Begin(core.Octets)
			_ = c.W.Flush() // reading reports a broken connection
		},
		Output: func(out client.ExecOutput) error {
			if len(out.Stdout) == 0 {
				return nil
			}
			_, err := download.Write(out.Stdout)
			return cmp.Or(err, c.W.Flush())
		},
	})
	if err == nil {
		finish() // unless a half-close has done so
	}
	return nil, err
}
