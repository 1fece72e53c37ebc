package client

import (
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"
)

// PreviewRequest asks for a URL at which a browser reaches a workspace's port.
type PreviewRequest struct {
	Share Duration `json:"share,omitempty" doc:"Let anybody with the link in for this long, at most 7 days. Without it the link signs only the caller in"`
}

// Preview is the web address of a workspace's port.
type Preview struct {
	URL       string    `json:"url" doc:"The preview's own origin; it admits only browsers that have opened a link"`
	Link      string    `json:"link" doc:"Sets a cookie and redirects to url"`
	Token     string    `json:"token" doc:"For programs: the value of the header Holdfast-Preview-Token. It lasts as long as the cookie"`
	Shared    bool      `json:"shared"`
	ExpiresAt time.Time `json:"expires_at" doc:"When the cookie and token stop working. A private link must be opened within 2 minutes"`
}

// PreviewTokenHeader carries Preview.Token in a request to Preview.URL.
const PreviewTokenHeader = "Holdfast-Preview-Token"

func portPath(name string, port int) string {
	return workspacePath(name) + "/ports/" + strconv.Itoa(port)
}

// PreviewWorkspace returns a link to an HTTP server in a workspace.
func (c *Client) PreviewWorkspace(ctx context.Context, name string, port int, req PreviewRequest) (*Preview, error) {
	return mutateAs[Preview](ctx, c, "create preview link", http.MethodPost, portPath(name, port)+"/preview", req, nil)
}

// RevokePreviews ends all preview links of a workspace, with their cookies and tokens.
func (c *Client) RevokePreviews(ctx context.Context, name string, opts ...CallOption) error {
	return c.mutate(ctx, "revoke preview links", http.MethodDelete, workspacePath(name)+"/previews", nil, nil, opts)
}

// PortConn is a TCP connection to a port in a workspace.
type PortConn struct {
	net.Conn          // the read side
	write    net.Conn // separate, so that it can be closed first
	cancel   func()
	broken   atomic.Pointer[error]
}

// DialWorkspace connects to a port on a workspace's loopback interface. ctx bounds
// only the dialing. If nothing listens there, the error has CodeConflict.
func (c *Client) DialWorkspace(ctx context.Context, name string, port int) (conn *PortConn, err error) {
	err = c.tryWithStepUp(ctx, "connect to port", func(ctx context.Context, addr string) error {
		life, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer context.AfterFunc(ctx, cancel)()
		write, sent := net.Pipe()
		context.AfterFunc(life, func() { sent.Close() })
		resp, err := c.open(life, addr, request{
			method: http.MethodPost, path: portPath(name, port) + "/connect", body: sent, length: -1, keep: keepOnceHeard,
			header: http.Header{"Content-Type": {"application/octet-stream"}},
		})
		if err != nil {
			cancel()
			return err
		}
		read, received := net.Pipe()
		opened := &PortConn{Conn: read, write: write, cancel: cancel}
		conn = opened
		go func() {
			defer cancel()
			defer received.Close()
			defer resp.Body.Close()
			if _, err := io.Copy(received, resp.Body); err != nil {
				opened.broken.Store(&err)
			}
		}()
		return nil
	})
	return conn, err
}

// Read returns io.EOF only if the server in the workspace closed the connection.
func (p *PortConn) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	if broken := p.broken.Load(); err == io.EOF && broken != nil {
		err = *broken
	}
	return n, err
}

func (p *PortConn) Write(b []byte) (int, error) { return p.write.Write(b) }

// CloseWrite tells the server that nothing more will be sent.
func (p *PortConn) CloseWrite() error { return p.write.Close() }

// Close drops what is still in transit. To avoid that, call CloseWrite and read to the end.
func (p *PortConn) Close() error {
	p.cancel()
	p.write.Close()
	return p.Conn.Close()
}

// SetDeadline sets both deadlines.
func (p *PortConn) SetDeadline(t time.Time) error {
	_ = p.write.SetDeadline(t) // fails after CloseWrite
	return p.Conn.SetDeadline(t)
}

// SetWriteDeadline sets the deadline of Write.
func (p *PortConn) SetWriteDeadline(t time.Time) error { return p.write.SetWriteDeadline(t) }
