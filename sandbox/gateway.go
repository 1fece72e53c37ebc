package sandbox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

// GatewayAddress is the name server in a sandbox's /etc/resolv.conf. It is from the
// range that RFC 2544 reserves, so no real host has it.
const GatewayAddress = "198.18.0.1"

// listenerPort is one that no program wants: a task cannot bind it beside the gateway.
const listenerPort = 1

// Gateway receives what a sandbox sends to IPv4 addresses outside its loopback range.
// Nothing leaves the sandbox unless the gateway's owner passes it on.
//
// A route makes every address local to the sandbox's network namespace, and a BPF
// program on that namespace hands the connections to one listener (steering.go).
type Gateway struct {
	// Listener accepts TCP to every port. See Destination and HoldHandshakes.
	Listener *net.TCPListener
	// DNS receives UDP to port 53 of every address, so an image's own resolv.conf works too.
	// A reply must name the address of its query as its source.
	DNS *net.UDPConn

	steering *steering
	loopback []netip.AddrPort

	raw     *ipv4.RawConn // nil after rawErr, which only HoldHandshakes reports
	rawErr  error
	holding bool

	// One of these is set.
	beforeSteering func(loopbackPort uint16)             // of a Sandbox
	forward        func(loopback []netip.AddrPort) error // of a Guest
}

// OpenGateway gives a running sandbox that has none a gateway, which the caller must close.
func (s *Sandbox) OpenGateway() (g *Gateway, err error) {
	s.connected.Store(true)
	ns, err := s.openOfInit("ns/net", os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	err = inNetwork(ns, func() (err error) {
		g, err = s.newGateway(ns)
		return err
	})
	return g, err
}

// newGateway must run in the network namespace ns.
func (s *Sandbox) newGateway(ns *os.File) (*Gateway, error) {
	if s.rt.off&ctlNet != 0 {
		return nil, errors.New("a gateway needs a network namespace of the sandbox's own")
	}
	g, err := newGateway(ns)
	if err == nil {
		g.beforeSteering = func(port uint16) { s.steeredPorts.Store(port, true) }
	}
	return g, err
}

func newGateway(ns *os.File) (*Gateway, error) {
	steering, err := newSteering(ns)
	if err != nil {
		return nil, fmt.Errorf("%w: the node needs Linux 5.9 and permission to call bpf", err)
	}
	g := &Gateway{steering: steering}
	if err := g.listen(); err != nil {
		g.Close()
		return nil, err
	}
	return g, nil
}

func (g *Gateway) listen() (err error) {
	if err := routeAllToLoopback(); err != nil {
		return fmt.Errorf("add the gateway's route: %w", err)
	}
	if g.Listener, err = listenTCP(netip.MustParseAddr(GatewayAddress).As4(), listenerPort); err != nil {
		return fmt.Errorf("open the gateway's socket: %w", err)
	}
	// Each connection occupies the port that the task has dialled, and inherits the option.
	if err := withFD(g.Listener, sharePort); err != nil {
		return fmt.Errorf("open the gateway's socket: %w", err)
	}
	dns, err := listenPacket("udp4", "0.0.0.0:53", sharePort)
	if err != nil {
		return fmt.Errorf("open the name server's socket: %w", err)
	}
	g.DNS = dns.(*net.UDPConn)
	g.raw, g.rawErr = openRawSocket()
	return g.steering.add(everythingOutside, g.Listener)
}

// sharePort lets a task run a server of its own on the port of one of the gateway's sockets.
func sharePort(socket int) error {
	return unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
}

// listenPacket calls prepare before the socket is bound.
func listenPacket(network, address string, prepare func(socket int) error) (net.PacketConn, error) {
	config := net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) (err error) {
		closed := socket.Control(func(fd uintptr) { err = prepare(int(fd)) })
		return errors.Join(closed, err)
	}}
	return config.ListenPacket(context.Background(), network, address)
}

// SetLoopback has Listener also take the connections to these IPv4 loopback addresses,
// in place of those of the last call. Sandbox.Dial still reaches the sandbox's own servers.
// Calls must not overlap with each other or with Close.
func (g *Gateway) SetLoopback(addrs []netip.AddrPort) error {
	for _, addr := range addrs {
		if !addr.Addr().Is4() || !addr.Addr().IsLoopback() {
			return fmt.Errorf("%s is not an IPv4 loopback address", addr)
		}
	}
	if g.forward != nil {
		return g.forward(addrs)
	}
	for _, addr := range g.loopback {
		if !slices.Contains(addrs, addr) {
			g.steering.remove(addr)
		}
	}
	g.loopback = slices.Clone(addrs)
	if g.holding {
		if err := watchHandshakes(g.raw, addrs); err != nil {
			return err
		}
	}
	for _, addr := range addrs {
		g.beforeSteering(addr.Port()) // see Sandbox.Dial
		if err := g.steering.add(addr, g.Listener); err != nil {
			return err
		}
	}
	return nil
}

// Destination returns the address that the sandbox dialled for a connection of Listener.
func (g *Gateway) Destination(conn net.Conn) netip.AddrPort {
	return g.withoutAlias(conn.LocalAddr().(*net.TCPAddr).AddrPort())
}

func (g *Gateway) withoutAlias(addr netip.AddrPort) netip.AddrPort {
	if g.forward != nil && addr.Addr().As4()[0] == loopbackAlias {
		return inNet(127, addr)
	}
	return addr
}

// Close closes the sockets. Connections that were accepted stay open.
func (g *Gateway) Close() {
	if g.Listener != nil {
		g.Listener.Close()
	}
	if g.DNS != nil {
		g.DNS.Close()
	}
	if g.raw != nil {
		g.raw.Close()
	}
	g.steering.close()
}

// routeAllToLoopback is: ip route replace local 0.0.0.0/0 dev lo src 127.0.0.1
func routeAllToLoopback() error {
	const loopbackIndex = 1 // in every network namespace
	return netlink.RouteReplace(&netlink.Route{
		Type: unix.RTN_LOCAL, Dst: onLink(netip.IPv4Unspecified(), 0), LinkIndex: loopbackIndex, Src: net.IPv4(127, 0, 0, 1),
		Table: unix.RT_TABLE_LOCAL, Protocol: unix.RTPROT_STATIC, Scope: netlink.SCOPE_HOST,
	})
}
