package sessions

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"holdfast/node/internal/framework/attempt"
)

// ErrNoSandbox means that an attempt's sandbox has yet to start, or is ending.
var ErrNoSandbox = errors.New("the attempt's sandbox is not running")

// Attempt returns nil unless the attempt's sandbox runs on this node.
func (s *Service) Attempt(ref attempt.Ref) *attempt.Attempt {
	if in := s.running(ref); in != nil {
		return in.Attempt
	}
	return nil
}

// Port is a connection from this node to a server in one of its sandboxes. A workspace
// counts it as a session. Its Read returns io.EOF only if the server has ended it so.
type Port struct {
	conn  *net.TCPConn
	in    *target
	leave func()

	writing               sync.Mutex
	wasReset, writeClosed atomic.Bool
}

// DialPort connects to a port of an attempt on this node, for a caller that has done the
// authorizing and the counting. The server sees another host. ctx bounds only the dialing.
func (s *Service) DialPort(ctx context.Context, ref attempt.Ref, port uint16) (*Port, error) {
	in := s.running(ref)
	if in == nil {
		return nil, ErrNoSandbox
	}
	if err := in.checkPort(port); err != nil {
		return nil, err
	}
	leave, entered := in.enterForPort()
	if !entered {
		return nil, ErrNoSandbox
	}
	conn, err := in.dialPort(ctx, in.sandbox.DialAsPeer, port)
	if err != nil {
		leave()
		if in.stopping() {
			return nil, ErrNoSandbox
		}
		return nil, err
	}
	closed := make(chan struct{})
	go func() {
		select {
		case <-in.done:
			stopReading(conn)
		case <-closed:
		}
	}()
	return &Port{conn: conn, in: in, leave: sync.OnceFunc(func() {
		close(closed)
		leave()
	})}, nil
}

// enterForPort tells a workspace what serve and perform tell it of a forwarded connection.
func (in *target) enterForPort() (leave func(), entered bool) {
	if in.workspace == nil {
		return func() {}, true
	}
	endCall := in.workspace.BeginCall()
	leaveWorkspace, entered := in.workspace.Enter()
	if !entered {
		endCall()
		return nil, false
	}
	endWrite := in.workspace.BeginWrite()
	return func() {
		endWrite()
		leaveWorkspace(true)
		endCall()
	}, true
}

func (p *Port) Read(b []byte) (int, error) {
	n, err := p.conn.Read(b)
	if err != io.EOF {
		return n, err
	}
	if !isConnected(p.conn) { // the kernel reports a reset to only one call, which may be a Write
		p.writing.Lock()
		defer p.writing.Unlock()
	}
	if p.wasReset.Load() || p.in.stopping() { // a server that is killed closes its connections as if it had finished
		return n, syscall.ECONNRESET
	}
	return n, err
}

func (p *Port) Write(b []byte) (int, error) {
	p.writing.Lock()
	defer p.writing.Unlock()
	n, err := p.conn.Write(b)
	if errors.Is(err, syscall.ECONNRESET) {
		p.wasReset.Store(true)
	}
	return n, err
}

// CloseWrite tells the server that it has all the data.
func (p *Port) CloseWrite() error {
	err := p.conn.CloseWrite()
	p.writeClosed.Store(err == nil)
	return err
}

// Close resets the connection, unless CloseWrite came first.
func (p *Port) Close() error {
	defer p.leave()
	if !p.writeClosed.Load() {
		_ = p.conn.SetLinger(0) // it may be closed already
	}
	return p.conn.Close()
}
