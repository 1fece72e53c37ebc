package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"holdfast/client"
	"holdfast/node/internal/sessions"
)

func init() {
	addRoutes(func(s *server) {
		register(s, insideRoute(http.MethodPost, "/ports/{port}/connect", operation{
			id: "connect-port", session: sessions.KindStream, consumes: []string{blobType}, maxBody: 1 << 62, produces: blobType, summary: "Connect to a TCP port in a workspace",
			description: "The two bodies are the two directions of the connection, so a proxy must not buffer them. The response begins once the port has accepted.",
		}), s.connectPort)
	})
}

// PortPath is the path of a TCP port on a workspace's loopback interface.
type PortPath struct {
	WorkspacePath
	Port int `path:"port" minimum:"1" maximum:"65535"`
}

func (s *server) connectPort(ctx context.Context, c *call, in *PortPath) (*written, error) {
	body := s.duplexBody(c)
	body.idle = maxIdleTimeout
	req := sessions.Request{Op: sessions.OpConnect, Port: uint16(in.Port)}
	c.target = fmt.Sprintf("%s/%s:%d", c.Namespace, in.Name, in.Port)
	session, err := s.enterWorkspace(ctx, c, in.Name, &req)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	_, err = session.Run(ctx, req, sessions.Streams{
		Input: bodyInputs(body), Interrupt: body.end,
		Connected: func() {
			c.w.begin(blobType)
			_ = c.w.Flush() // reading reports a broken connection
		},
		Output: func(out client.ExecOutput) error {
			if len(out.Stdout) == 0 {
				return nil
			}
			_, err := c.w.Write(out.Stdout)
			return cmp.Or(err, c.w.Flush())
		},
	})
	return nil, err
}
