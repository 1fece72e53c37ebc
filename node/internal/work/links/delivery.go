package links

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/internal/poll"
	"holdfast/node/internal/lib/rpc"
)

// Bytes are delivered once the kernel of the server's sandbox has acknowledged them. Only the target's node sees
// that, and tells the user's in two ways. It closes a link that has ended in both directions only then. About
// any other it gives a receipt, over a link of its own, because the first may be full of the very bytes.

// keepBroken is how long a node remembers a connection that it could not carry to its end, so that the
// user's node can tell that from one that the server has reset. It remembers at most maxIncoming.
const keepBroken = 30 * time.Second

var flushPace = poll.Pace{Min: time.Millisecond, Max: 200 * time.Millisecond}

// Unacknowledged returns how many bytes the peer of a TCP socket has yet to take. It is 0 once the connection is gone.
func Unacknowledged(conn syscall.Conn) (bytes int64) {
	socket, err := conn.SyscallConn()
	if err != nil {
		return 0
	}
	_ = socket.Control(func(fd uintptr) { // it fails for a closed socket
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil || info.State == unix.BPF_TCP_CLOSE {
			return
		}
		queued, _ := unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) // 0 after a failure
		switch info.State {
		case unix.BPF_TCP_FIN_WAIT1, unix.BPF_TCP_CLOSING, unix.BPF_TCP_LAST_ACK:
			queued-- // the FIN
		}
		bytes = int64(max(queued, 0))
	})
	return bytes
}

// Undelivered returns how many of the written bytes are not known to have reached the server. It does not
// block. Over a link, only Confirm and AwaitClose lower it, and it is 0 if the other node gives no receipts.
func (c *Conn) Undelivered() int64 {
	switch port := c.stream.(type) {
	case syscall.Conn: // this is the target's end
		return Unacknowledged(port)
	case *Conn: // the target's end is on this node
		return port.Undelivered()
	}
	if c.askReceipt == nil || c.settled.Load() {
		return 0
	}
	return max(0, c.offered.Load()-c.confirmed.Load())
}

// Confirm asks the target's node how much has been delivered, if that could change Undelivered.
func (c *Conn) Confirm(ctx context.Context) error {
	if c.askReceipt == nil || c.Undelivered() == 0 {
		return nil
	}
	r, err := c.askReceipt(ctx)
	if err != nil {
		return err
	}
	c.confirmed.Store(r.Delivered)
	if r.Ended {
		c.settled.Store(true)
	}
	return nil
}

// WasBroken reports whether the link has failed with bytes on their way, although the server would have taken them.
func (c *Conn) WasBroken(ctx context.Context) bool {
	if c.askReceipt == nil || !c.peerLeft.Load() || c.offered.Load() <= c.confirmed.Load() {
		return false
	}
	r, err := c.askReceipt(ctx)
	if err != nil {
		return !errors.Is(err, errNotRelayed) // a service that exits resets its links, and then none is relayed to it
	}
	return !r.Ended && r.Delivered < c.offered.Load()
}

// AwaitClose follows a Read that has returned io.EOF. It returns once the target's node has let go of the
// connection, or after Close.
func (c *Conn) AwaitClose() {
	if l, remote := c.stream.(*link); remote {
		l.awaitClose()
		c.settled.Store(true)
	}
}

// flush returns once the server of a port has taken all that was written, or after Close.
func (c *Conn) flush() {
	for began := time.Now(); c.Undelivered() > 0; {
		select {
		case <-c.closed:
			return
		case <-time.After(flushPace.After(time.Since(began))):
		}
	}
}

// receipt is the reply to an opening with ReceiptFor.
type receipt struct {
	Delivered int64 `cbor:"1,keyasint,omitempty"` // bytes
	Ended     bool  `cbor:"2,keyasint,omitempty"` // the server takes no more
}

// portTable has the connections that this node carries for other nodes.
type portTable struct {
	mu     sync.Mutex
	last   uint64
	ports  map[portKey]*Conn // nil for a broken one
	broken int
}

// portKey lets a node ask only about its own users.
type portKey struct {
	peer   string
	use    use
	number uint64
}

func (t *portTable) add(peer string, u use, port *Conn) (number uint64, remove func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ports == nil {
		t.ports = map[portKey]*Conn{}
	}
	t.last++
	key := portKey{peer, u, t.last}
	t.ports[key] = port
	return key.number, func() { t.remove(key, port) }
}

func (t *portTable) remove(key portKey, port *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if port.peerLeft.Load() || port.writeClosed.Load() || t.broken == maxIncoming {
		delete(t.ports, key)
		return
	}
	t.ports[key] = nil
	t.broken++
	time.AfterFunc(keepBroken, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.ports, key)
		t.broken--
	})
}

func (t *portTable) receipt(key portKey) receipt {
	t.mu.Lock()
	port, known := t.ports[key]
	t.mu.Unlock()
	switch {
	case known && port == nil:
		return receipt{}
	case !known || port.peerLeft.Load():
		return receipt{Ended: true}
	}
	written := port.written.Load() // first, so that a write in between lowers the result
	return receipt{Delivered: written - port.Undelivered()}
}

// receiptAsker returns Conn.askReceipt.
func (s *Service) receiptAsker(to destination, request opening) func(context.Context) (receipt, error) {
	return func(ctx context.Context) (r receipt, _ error) {
		l, err := s.openLink(ctx, to)
		if err != nil {
			return r, err
		}
		defer l.Close()
		defer context.AfterFunc(ctx, func() { l.Close() })()
		if err := rpc.WriteFrame(l, request); err != nil {
			return r, err
		}
		err = rpc.ReadFrameUpTo(l, maxFrameBytes, &r)
		return r, err
	}
}
