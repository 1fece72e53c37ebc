package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"holdfast/sandbox/internal/gateway"
	"holdfast/sandbox/internal/netns"
	"holdfast/sandbox/internal/protocol"
)

// connect gives Spec.Proxy and Spec.Gateway their sockets, and Spec.Member its eth0. The node
// holds them, so the sandbox needs no interface that leads out.
func (s *Sandbox) connect(spec Spec) error {
	if spec.Proxy == nil && spec.Gateway == nil && spec.Member == nil {
		return nil
	}
	s.connected.Store(true)
	ns := s.findNetwork()
	if ns == nil {
		return errors.New("cannot open the sandbox's network namespace")
	}
	defer ns.Close()
	return netns.Do(ns, func() error {
		if spec.Member != nil { // first, because a gateway's route names its address
			if err := s.attachMember(ns, spec); err != nil {
				return err
			}
		}
		if spec.Proxy != nil {
			listener, err := netns.ListenTCP([4]byte{127, 0, 0, 1}, ProxyPort)
			if err != nil {
				return fmt.Errorf("open the proxy's socket: %w", err)
			}
			spec.Proxy(listener)
		}
		if spec.Gateway != nil {
			spec.Gateway(s.newGateway(ns))
		}
		return nil
	})
}

// attachMember must run in the network namespace ns.
func (s *Sandbox) attachMember(ns *os.File, spec Spec) error {
	if s.rt.off&protocol.CtlNet != 0 {
		return errors.New("a member needs a network namespace of its own")
	}
	eth0, err := netns.NewInterface(ns, s.address, spec.Limits.MemoryBytes)
	if err != nil {
		return err
	}
	spec.Member.Attach(eth0)
	return nil
}

// Dial connects to a TCP port on the sandbox's loopback interface, or else on a member's eth0.
func (s *Sandbox) Dial(ctx context.Context, port uint16) (conn *net.TCPConn, err error) {
	ns, err := s.openOfInit("ns/net", os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	s.connected.Store(true)
	// A gateway would lend the caller the sandbox's access to the outside.
	var v4, others net.Dialer
	_, steered := s.steeredPorts.Load(port)
	if steered {
		v4.LocalAddr = &net.TCPAddr{IP: netns.UnsteeredSource[:]}
	}
	err = netns.Do(ns, func() error {
		// For one literal address, the dialer creates the socket on this thread.
		c, err := v4.DialContext(ctx, "tcp4", fmt.Sprintf("127.0.0.1:%d", port))
		if c == nil {
			c, _ = others.DialContext(ctx, "tcp6", fmt.Sprintf("[::1]:%d", port))
		}
		if c == nil && s.address.IsValid() {
			c, _ = others.DialContext(ctx, "tcp4", fmt.Sprintf("%s:%d", s.address, port))
		}
		if c == nil {
			return err
		}
		conn = c.(*net.TCPConn)
		return nil
	})
	if _, steeredNow := s.steeredPorts.Load(port); err == nil && steeredNow != steered {
		conn.Close()
		return s.Dial(ctx, port)
	}
	return conn, err
}

// DialAsPeer is Dial for a connection from another sandbox. A server sees another address than
// localhost, unless it listens only on loopback.
func (s *Sandbox) DialAsPeer(ctx context.Context, port uint16) (*net.TCPConn, error) {
	if s.rt.off&protocol.CtlNet != 0 {
		return nil, errors.New("a service needs a network namespace of its own")
	}
	ns, err := s.openOfInit("ns/net", os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	s.connected.Store(true)
	fromPeer := func() (conn *net.TCPConn, err error) {
		err = netns.Do(ns, func() (err error) {
			if !s.peerRouted.Load() {
				if err := netns.RoutePeer(); err != nil {
					return fmt.Errorf("add the route for a service's users: %w", err)
				}
				s.peerRouted.Store(true)
			}
			conn, err = netns.DialFromPeer(ctx, s.address, port)
			return err
		})
		return conn, err
	}
	return preferPeer(fromPeer, func() (*net.TCPConn, error) { return s.Dial(ctx, port) })
}

// OpenGateway gives a running sandbox that has none a gateway, which the caller must close.
func (s *Sandbox) OpenGateway() (g *Gateway, err error) {
	s.connected.Store(true)
	ns, err := s.openOfInit("ns/net", os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	err = netns.Do(ns, func() (err error) {
		g, err = s.newGateway(ns)
		return err
	})
	return g, err
}

// newGateway must run in the network namespace ns.
func (s *Sandbox) newGateway(ns *os.File) (*Gateway, error) {
	if s.rt.off&protocol.CtlNet != 0 {
		return nil, errors.New("a gateway needs a network namespace of the sandbox's own")
	}
	// Ray and Dask take the source of a route to the outside for the address that they tell their peers.
	g, err := gateway.New(ns, cmp.Or(s.address, netns.Localhost))
	if err == nil {
		gateway.ForNative(g, func(port uint16) { s.steeredPorts.Store(port, true) })
	}
	return g, err
}
