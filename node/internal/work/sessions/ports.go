package sessions

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/internal/gang"
	"holdfast/node/internal/lib/rpc"
	"holdfast/sandbox"
)

const (
	dialTimeout = 10 * time.Second
	// agentDialTimeout allows for an agent that is paused for a save or short of CPU time after a
	// restore, and for the containers' start after a stop.
	agentDialTimeout = 2 * time.Minute
)

// connect joins the session to a port. Its first frame says that the port accepted.
func (in *target) connect(ctx context.Context, req Request, p *peer) error {
	err := in.copyPort(ctx, req, p)
	if in.stopping() { // a server that is killed closes its connections as if it had finished
		p.interrupted = true
		return errStopped
	}
	return err
}

func (in *target) checkPort(port uint16) error {
	if port == sandbox.ProxyPort && in.Sandbox.Proxy != nil { // it adds the workspace's credentials to requests
		return fmt.Errorf("port %d is the sandbox's egress proxy, which only its own commands may use", port)
	}
	switch member := in.Sandbox.Member; {
	case member == nil:
	case member.Rank != 0:
		return fmt.Errorf("a gang takes connections only at member 0: use task %s", in.Spec.Shape.Gang.First)
	case port == gang.ListenerPort:
		return fmt.Errorf("port %d is the gang's remote shell, which only its own members may use", port)
	}
	return nil
}

func (in *target) dialPort(ctx context.Context, dial func(context.Context, uint16) (*net.TCPConn, error), port uint16) (*net.TCPConn, error) {
	timeout := dialTimeout
	if in.agent != nil {
		timeout = agentDialTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return dial(ctx, port)
}

func (in *target) copyPort(ctx context.Context, req Request, p *peer) error {
	port := req.Port
	if err := in.checkPort(port); err != nil {
		return err
	}
	if req.Forwarded {
		if !awaitTurn(ctx, in.forwarded, dialTimeout) {
			return rpc.Errorf(rpc.CodeOverloaded, "the sandbox has %d forwarded connections to its ports, the most at one time: close some", in.pools.maxForwarded)
		}
		defer in.forwarded.Release(1)
	}
	if !awaitTurn(ctx, in.ports, dialTimeout) {
		return rpc.Errorf(rpc.CodeOverloaded, "the sandbox has %d connections to its ports, the most at one time: close some streams or WebSockets", in.pools.maxConnections)
	}
	defer in.ports.Release(1)
	conn, err := in.dialPort(ctx, in.sandbox.Dial, port)
	switch refused := errors.Is(err, syscall.ECONNREFUSED); {
	case refused && in.workspace == nil:
		return fmt.Errorf("nothing listens on port %d in the task", port)
	case refused:
		return fmt.Errorf("nothing listens on port %d in the workspace: start the server with holdfast workspace exec --detach", port)
	case err != nil:
		return fmt.Errorf("connect to port %d in the sandbox: %w", port, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	go func() {
		select {
		case <-in.sandbox.Done():
			stopReading(conn)
		case <-ctx.Done():
		}
	}()
	if err := p.send(frame{Connected: true, MaxForwarded: int(in.pools.maxForwarded)}); err != nil {
		return err
	}
	uploaded := make(chan struct{})
	p.work.Go(func() {
		defer close(uploaded)
		if err := p.writeInput(conn); err == nil {
			_ = conn.CloseWrite() // reading reports a broken connection
		}
	})
	err = in.download(&portOutput{peer: p, workspace: in.workspace}, conn)
	if err != nil || !req.HalfClose || in.stopping() {
		return err
	}
	if err := p.send(frame{HalfClosed: true}); err != nil {
		return err
	}
	in.awaitUpload(ctx, conn, uploaded)
	return nil
}

// awaitUpload keeps a connection whose server has finished sending, for as long as that may still read.
func (in *target) awaitUpload(ctx context.Context, conn *net.TCPConn, uploaded <-chan struct{}) {
	_ = conn.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true}) // only a probe tells a close from a half-close
	for tick := time.Tick(heartbeat); ; {
		select {
		case <-uploaded:
			return
		case <-ctx.Done():
			return
		case <-tick:
			if in.stopping() || !isConnected(conn) {
				return
			}
		}
	}
}

func isConnected(conn *net.TCPConn) bool {
	socket, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	closed := socket.Control(func(fd uintptr) { _, err = syscall.Getpeername(int(fd)) })
	return closed == nil && err == nil
}

// portOutput warns the server ahead of a response that no further request should follow it.
type portOutput struct {
	peer      *peer
	workspace Workspace
	warned    bool
}

func (o *portOutput) Write(b []byte) (int, error) {
	if !o.warned && o.workspace != nil && o.workspace.Closing() {
		o.warned = true
		_ = o.peer.send(frame{Closing: true}) // the next frame fails too
	}
	return output{peer: o.peer}.Write(b)
}

// Dial turns the session into a connection to a port, which the caller must close.
// ctx bounds only the dialing. closing is as in Streams.
func (s *Session) Dial(ctx context.Context, port uint16, closing func()) (net.Conn, error) {
	defer context.AfterFunc(ctx, s.Close)()
	ours, theirs := net.Pipe()
	buf, dialed := make([]byte, ChunkBytes), make(chan error, 2)
	conn := &portConn{Conn: theirs, session: s}
	conn.running.Go(func() {
		_, err := s.Run(context.WithoutCancel(ctx), Request{Op: OpConnect, Port: port}, Streams{
			Connected: func(int) { dialed <- nil },
			Closing:   closing,
			Interrupt: func() { _ = ours.SetReadDeadline(time.Unix(1, 0)) },
			Input: func() (client.ExecInput, error) {
				n, err := ours.Read(buf)
				return client.ExecInput{Stdin: buf[:n]}, err
			},
			Output: func(out client.ExecOutput) (err error) {
				if len(out.Stdout) > 0 {
					_, err = ours.Write(out.Stdout)
				}
				return err
			},
		})
		if err != nil {
			conn.broken.Store(&err)
		}
		ours.Close()
		dialed <- err
	})
	if err := <-dialed; err != nil {
		return nil, err
	}
	return conn, nil
}

type portConn struct {
	net.Conn
	session *Session
	running sync.WaitGroup
	broken  atomic.Pointer[error] // why the session ended before the server closed the connection
}

// Read reports why a session broke. After io.EOF, part of a response would pass for all of it.
func (c *portConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if broken := c.broken.Load(); err == io.EOF && broken != nil {
		return n, *broken
	}
	return n, err
}

func (c *portConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if broken := c.broken.Load(); err != nil && broken != nil {
		return n, *broken
	}
	return n, err
}

func (c *portConn) Close() error {
	err := c.Conn.Close()
	c.session.Close()
	c.running.Wait()
	return err
}
