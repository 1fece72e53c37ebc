package links

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"holdfast/node/internal/lib/share"
)

const (
	// smallBuffer is one TLS record. largeBuffer saves most of the system calls of a transfer.
	smallBuffer = 16 << 10
	largeBuffer = 256 << 10
)

// stream is a link, or a port on this node. Close resets it, unless CloseWrite came first.
type stream interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// Conn is a connection to a service. Its Read returns io.EOF only after a clean end, and its
// Close is a reset unless CloseWrite came first.
type Conn struct {
	// Relayed says that it goes through a server.
	Relayed bool

	stream    stream
	buffers   *share.Pool
	namespace string
	onReset   func()              // the other end has reset it
	onCut     func(reason string) // its grant has ended it
	onClose   func()

	closing     sync.Once
	closed      chan struct{}
	writeFailed atomic.Bool

	// These are for delivery.go.
	askReceipt                  func(context.Context) (receipt, error) // nil without a link, and if its node gives none
	offered, written, confirmed atomic.Int64                           // bytes: before a write, after it, and by the last receipt
	settled                     atomic.Bool                            // no more will be delivered
	peerLeft                    atomic.Bool                            // a read or write has failed before Close
	writeClosed                 atomic.Bool
}

func (s *Service) newConn(st stream, namespace string) *Conn {
	return &Conn{
		stream: st, buffers: s.buffers, namespace: namespace, closed: make(chan struct{}),
		onReset: func() {}, onCut: func(string) {}, onClose: func() {},
	}
}

func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.stream.Read(b)
	if err == nil || err == io.EOF {
		return n, err
	}
	if !c.isClosed() {
		c.peerLeft.Store(true)
		c.onReset()
	}
	return n, resetError("read", err)
}

func (c *Conn) Write(b []byte) (int, error) {
	c.offered.Add(int64(len(b)))
	n, err := c.stream.Write(b)
	c.written.Add(int64(n))
	if err != nil {
		if !c.isClosed() {
			c.peerLeft.Store(true)
		}
		c.writeFailed.Store(true)
		return n, resetError("write", err)
	}
	return n, nil
}

func (c *Conn) isClosed() bool {
	select {
	case <-c.closed:
		return true
	default:
		return false
	}
}

// resetError has the form in which a TCP connection reports a reset.
func resetError(op string, cause error) error {
	return &net.OpError{Op: op, Net: "link", Err: fmt.Errorf("%w (%s)", syscall.ECONNRESET, cause.Error())}
}

// Connected is false once a write has failed. What the other end sent before may still be read.
func (c *Conn) Connected() bool { return !c.writeFailed.Load() }

// CloseWrite tells the other end that it has all the data.
func (c *Conn) CloseWrite() error {
	c.writeClosed.Store(true)
	return c.stream.CloseWrite()
}

// Close never blocks.
func (c *Conn) Close() error {
	c.cut("")
	return nil
}

// cut is Close with a reason, which may be "".
func (c *Conn) cut(reason string) {
	c.closing.Do(func() {
		close(c.closed)
		if reason != "" {
			c.onCut(reason)
		}
		c.stream.Close()
		c.onClose()
	})
}

// Copy copies one direction of the connection until io.EOF. It moves to a large buffer once
// the data comes fast, if the namespace has a share of those left.
func (c *Conn) Copy(to io.Writer, from io.Reader) error {
	buffer, release := make([]byte, smallBuffer), func() {}
	defer func() { release() }()
	for {
		n, readErr := from.Read(buffer)
		if n > 0 {
			if _, err := to.Write(buffer[:n]); err != nil {
				return err
			}
		}
		if readErr == io.EOF {
			return nil
		}
		if readErr != nil {
			return readErr
		}
		if n != smallBuffer || len(buffer) == largeBuffer {
			continue
		}
		// A link follows with a buffer of its own.
		taken, err := c.buffers.TryTake(share.Claim{Namespace: c.namespace, Amount: 2 * largeBuffer, Lasting: true})
		if err == nil {
			buffer, release = make([]byte, largeBuffer), taken
		}
	}
}

// LocalAddr is empty, since a connection may have no socket.
func (c *Conn) LocalAddr() net.Addr { return &net.TCPAddr{} }

// RemoteAddr is empty too.
func (c *Conn) RemoteAddr() net.Addr { return &net.TCPAddr{} }

// SetDeadline closes the connection at a time. It cannot be taken back.
func (c *Conn) SetDeadline(t time.Time) error {
	if !t.IsZero() {
		time.AfterFunc(time.Until(t), func() { c.Close() })
	}
	return nil
}

// SetReadDeadline is SetDeadline.
func (c *Conn) SetReadDeadline(t time.Time) error { return c.SetDeadline(t) }

// SetWriteDeadline is SetDeadline.
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.SetDeadline(t) }
