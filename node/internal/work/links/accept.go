package links

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/work/sessions"
)

const (
	maxFrameBytes = 1 << 10 // of an opening or a reply
	// drainTimeout is how long a program's last data may take, once it no longer reads.
	drainTimeout = 2 * time.Second
)

// opening is the first frame on a link. After the reply, the link carries the connection's bytes.
type opening struct {
	Use    use         `cbor:"1,keyasint"`
	Target attempt.Ref `cbor:"2,keyasint"`
	// Gang replaces both, for a GangLink.
	Gang attempt.Ref `cbor:"3,keyasint,omitzero"`
	// ReceiptFor asks about the connection with this reply.Number, instead of opening one.
	ReceiptFor uint64 `cbor:"4,keyasint,omitempty"`
}

type reply struct {
	Refusal string `cbor:"1,keyasint,omitempty"`
	Number  uint64 `cbor:"2,keyasint,omitempty"` // 0 from a node that gives no receipts
}

// Accept is the relay.Diversion's, for a link on the node's TCP port.
func (s *Service) Accept(ctx context.Context, carrier net.Conn) error {
	l, peer, err := acceptLink(ctx, s.Auth, carrier)
	if err == nil {
		err = carrier.SetDeadline(time.Time{})
	}
	if err != nil {
		return err
	}
	s.work.Go(func() { s.serve(l, peer) })
	return nil
}

// serve is the target's end of a link.
func (s *Service) serve(l *link, peer string) {
	defer l.Close()
	defer context.AfterFunc(s.work.Context(), func() { l.Close() })()
	silent := time.AfterFunc(handshakeTimeout, func() { l.Close() })
	var request opening
	err := rpc.ReadFrameUpTo(l, maxFrameBytes, &request)
	silent.Stop()
	if err != nil {
		return
	}
	if request.Gang != (attempt.Ref{}) {
		s.serveGang(l, request.Gang, peer)
		return
	}
	if request.ReceiptFor != 0 {
		_ = rpc.WriteFrame(l, s.ports.receipt(portKey{peer, request.Use, request.ReceiptFor})) // the other node asks again
		return
	}
	ctx, cancel := context.WithTimeout(s.work.Context(), dialTimeout)
	port, refusal := s.admit(ctx, peer, request)
	cancel()
	if port == nil {
		_ = rpc.WriteFrame(l, reply{Refusal: refusal}) // without it, the other node tries again
		return
	}
	number, remove := s.ports.add(peer, request.Use, port)
	defer remove()
	_ = rpc.WriteFrame(l, reply{Number: number}) // join meets the same error
	join(l, port)
}

// admit connects to the port that a node asks for, or returns the reason why not.
// Where the verdict is at fault, the user gets the exact reason from its own.
func (s *Service) admit(ctx context.Context, peer string, request opening) (*Conn, string) {
	target := s.sessions.Attempt(request.Target)
	if target == nil {
		return nil, client.DeniedServiceNotStarted
	}
	claimed := ends{UserNode: peer, TargetNode: s.host.NodeID, Target: request.Target}
	dial := func() (stream, error) { return s.sessions.DialPort(ctx, request.Target, request.Use.Port) }
	return s.admitTo(ctx, grantKey{request.Use, claimed}, askerFor(target, request.Use), fsm.NamespaceName(target.Spec.Shape.Namespace), dial)
}

// admitTo dials if a server confirms the ends in a key.
func (s *Service) admitTo(ctx context.Context, key grantKey, ask asker, namespace string, dial func() (stream, error)) (*Conn, string) {
	leavePool, err := s.incoming.TryTake(share.Claim{Namespace: namespace, Lasting: true})
	if err != nil {
		return nil, client.DeniedNodeBusy
	}
	g, releaseGrant := s.grants.hold(key, ask)
	release := func() {
		releaseGrant()
		leavePool()
	}
	v, err := g.verdict(ctx)
	if err != nil || v.Ends != key.target {
		release()
		return nil, client.DeniedServiceUnreachable
	}
	port, err := dial()
	if err != nil {
		release()
		if errors.Is(err, sessions.ErrNoSandbox) {
			return nil, client.DeniedServiceNotStarted
		}
		return nil, client.DeniedServicePort
	}
	conn := s.newConn(port, namespace)
	conn.onClose = func() {
		g.forget(conn)
		release()
	}
	covered := g.track(conn, key.target)
	if !covered {
		conn.Close()
		return nil, client.DeniedServiceUnreachable
	}
	return conn, ""
}

// join copies both ways until both end, and passes on half-closes and resets. It closes both.
func join(l *link, port *Conn) {
	uploaded := make(chan struct{})
	var work sync.WaitGroup
	work.Go(func() {
		defer port.Close()
		err := port.Copy(port, l)
		switch {
		case err == nil:
			_ = port.CloseWrite() // if the server is gone, the download finds out
			close(uploaded)
			l.awaitClose() // the user may yet be reset, while the server is silent
		case !port.Connected():
			// What the server sent last may say why it left. The download passes that on.
			defer time.AfterFunc(drainTimeout, func() { l.Close() }).Stop()
			l.awaitClose()
		}
	})
	work.Go(func() {
		defer port.Close()
		err := port.Copy(l, port)
		if err == nil {
			err = l.CloseWrite()
		}
		if err == nil {
			select {
			case <-uploaded:
				port.flush()
			case <-port.closed:
			}
		}
	})
	<-port.closed // also by its grant
	l.Close()
	work.Wait()
}
