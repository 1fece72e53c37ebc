package client

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"holdfast/internal/bulkcopy"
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

// HalfCloseHeader asks for a connection to a port that stays open after the port has finished sending.
const HalfCloseHeader = "Holdfast-Half-Close"

// ConnectionLimitHeader, in the response for a connection to a port, has PortConn.Limit.
const ConnectionLimitHeader = "Holdfast-Connection-Limit"

// PortConn is a TCP connection to a port in a workspace or a task.
type PortConn struct {
	net.Conn          // the read side
	write    net.Conn // separate, so that it can be closed first
	cancel   func()
	broken   atomic.Pointer[error]
	complete atomic.Bool // all that the server sent has been read
	done     <-chan struct{}
	limit    int
}

// DialWorkspace connects to a port on a workspace's loopback interface. ctx bounds
// only the dialing. If nothing listens there, the error has CodeConflict.
func (c *Client) DialWorkspace(ctx context.Context, name string, port int) (conn *PortConn, err error) {
	return c.dialPort(ctx, portPath(name, port))
}

// DialTask is DialWorkspace for a running task.
func (c *Client) DialTask(ctx context.Context, id string, port int) (*PortConn, error) {
	return c.dialPort(ctx, taskPortPath(id, port))
}

// CheckDialWorkspace returns the refusal that DialWorkspace would get for lack of a right. It connects to nothing.
func (c *Client) CheckDialWorkspace(ctx context.Context, name string, port int) error {
	return c.checkDial(ctx, portPath(name, port))
}

// CheckDialTask is CheckDialWorkspace for a task, which need not run yet.
func (c *Client) CheckDialTask(ctx context.Context, id string, port int) error {
	return c.checkDial(ctx, taskPortPath(id, port))
}

func taskPortPath(id string, port int) string {
	return taskPath(id, "") + "/ports/" + strconv.Itoa(port)
}

func (c *Client) checkDial(ctx context.Context, path string) error {
	r := request{
		method: http.MethodPost, path: path + "/connect", query: url.Values{"dry_run": {"true"}},
		header: http.Header{"Content-Type": {"application/octet-stream"}},
	}
	return c.unary(ctx, "connect to port", r, nil, nil, c.cfg.Timeout)
}

func (c *Client) dialPort(ctx context.Context, path string) (conn *PortConn, err error) {
	err = c.tryWithStepUp(ctx, "connect to port", func(ctx context.Context, addr string) error {
		life, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer context.AfterFunc(ctx, cancel)()
		write, sent := net.Pipe()
		context.AfterFunc(life, func() { sent.Close() })
		resp, err := c.open(life, addr, request{
			method: http.MethodPost, path: path + "/connect", body: sent, length: -1, keep: keepOnceHeard,
			header: http.Header{"Content-Type": {"application/octet-stream"}, HalfCloseHeader: {"chunked"}},
		})
		if err != nil {
			cancel()
			return err
		}
		read, received := net.Pipe()
		opened := &PortConn{Conn: read, write: write, cancel: cancel, done: life.Done()}
		opened.limit, _ = strconv.Atoi(resp.Header.Get(ConnectionLimitHeader))
		conn = opened
		go func() {
			defer cancel()
			defer received.Close()
			defer resp.Body.Close()
			if err := opened.receive(received, resp); err != nil {
				opened.broken.Store(&err)
			}
		}()
		return nil
	})
	return conn, err
}

// receive returns when the connection has ended in both directions.
func (p *PortConn) receive(to io.WriteCloser, resp *http.Response) error {
	if err := bulkcopy.Copy(to, httputil.NewChunkedReader(resp.Body)); err != nil {
		return err
	}
	p.complete.Store(true)
	to.Close()
	_, err := io.Copy(io.Discard, resp.Body)
	return err
}

// Limit returns how many such connections the workspace or task takes at a time, to all its
// ports together. It is 0 if the response did not say.
func (p *PortConn) Limit() int { return max(p.limit, 0) }

// Done is closed when the connection has ended in both directions.
func (p *PortConn) Done() <-chan struct{} { return p.done }

// Err returns what broke the connection, if anything has.
func (p *PortConn) Err() error {
	if broken := p.broken.Load(); broken != nil {
		return *broken
	}
	return nil
}

// Read returns io.EOF only if the server in the workspace has finished sending. It may still read.
func (p *PortConn) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	if broken := p.broken.Load(); err == io.EOF && broken != nil && !p.complete.Load() {
		err = *broken
	}
	return n, err
}

func (p *PortConn) Write(b []byte) (int, error) { return p.write.Write(b) }

// CloseWrite tells the server that nothing more will be sent.
func (p *PortConn) CloseWrite() error { return p.write.Close() }

// Close drops what is still in transit. To avoid that, call CloseWrite, read to the end and wait for Done.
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
