// Package gateway takes the connections that a sandbox makes to the outside. It runs in the node.
package gateway

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"golang.org/x/net/ipv4"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/netns"
)

// listenerPort is one that no program wants: a task cannot bind it beside the gateway.
const listenerPort = 1

// Gateway receives what a sandbox sends to IPv4 addresses outside its loopback range and its gang.
// Nothing leaves the sandbox unless the gateway's owner passes it on.
//
// A route makes every address local to the sandbox's network namespace, and a BPF
// program on that namespace hands the connections to one listener (netns.Steering).
type Gateway struct {
	// Listener accepts TCP to every port. See Destination and HoldHandshakes.
	Listener *net.TCPListener
	// DNS receives UDP to port 53 of every address, so an image's own resolv.conf works too.
	// A reply must name the address of its query as its source.
	DNS *net.UDPConn

	steering *netns.Steering
	loopback []netip.AddrPort

	raw     *ipv4.RawConn // nil after rawErr, which only HoldHandshakes reports
	rawErr  error
	holding bool

	// One of these is set.
	beforeSteering func(loopbackPort uint16)             // of a Sandbox
	forward        func(loopback []netip.AddrPort) error // of a Guest
}

// ForNative makes a new gateway that of a native sandbox, which hears of each loopback port before it is taken.
func ForNative(g *Gateway, beforeSteering func(port uint16)) { g.beforeSteering = beforeSteering }

// ForGuest makes it that of a guest, whose agent passes loopback addresses on to their Alias.
func ForGuest(g *Gateway, forward func([]netip.AddrPort) error) { g.forward = forward }

// New has the connections to it come from a source, which must be an address of the namespace.
func New(ns *os.File, source netip.Addr) (*Gateway, error) {
	steering, err := netns.NewSteering(ns)
	if err != nil {
		return nil, fmt.Errorf("%w: the node needs Linux 5.9 and permission to call bpf", err)
	}
	g := &Gateway{steering: steering}
	if err := g.listen(source); err != nil {
		g.Close()
		return nil, err
	}
	return g, nil
}

func (g *Gateway) listen(source netip.Addr) (err error) {
	if err := netns.RouteAllToLoopback(source); err != nil {
		return fmt.Errorf("add the gateway's route: %w", err)
	}
	if g.Listener, err = netns.ListenTCP(netip.MustParseAddr(layout.GatewayAddress).As4(), listenerPort); err != nil {
		return fmt.Errorf("open the gateway's socket: %w", err)
	}
	// Each connection occupies the port that the task has dialled, and inherits the option.
	if err := linux.WithFD(g.Listener, netns.SharePort); err != nil {
		return fmt.Errorf("open the gateway's socket: %w", err)
	}
	dns, err := netns.ListenPacket("udp4", "0.0.0.0:53", netns.SharePort)
	if err != nil {
		return fmt.Errorf("open the name server's socket: %w", err)
	}
	g.DNS = dns.(*net.UDPConn)
	g.raw, g.rawErr = netns.OpenRawSocket()
	return g.steering.Add(netns.EverythingOutside, g.Listener)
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
			g.steering.Remove(addr)
		}
	}
	g.loopback = slices.Clone(addrs)
	if g.holding {
		if err := netns.WatchHandshakes(g.raw, addrs); err != nil {
			return err
		}
	}
	for _, addr := range addrs {
		g.beforeSteering(addr.Port()) // see Sandbox.Dial
		if err := g.steering.Add(addr, g.Listener); err != nil {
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
	g.steering.Close()
}

// Handshake is a connect call in the sandbox that waits for Accept or Refuse. While it
// waits, the sandbox's kernel repeats it after a second, and then at growing intervals.
type Handshake struct {
	// Source is the RemoteAddr, and Destination the Gateway.Destination, of its connection.
	Source, Destination netip.AddrPort

	socket *ipv4.RawConn
	syn    netns.SYN
}

// HoldHandshakes keeps each new connection from Listener until the caller has taken it from
// NextHandshake and accepted it. After an error, Listener goes on accepting all of them.
// Calls must not overlap with SetLoopback or Close.
func (g *Gateway) HoldHandshakes() error {
	if g.rawErr != nil {
		return fmt.Errorf("open the gateway's raw socket: %w", g.rawErr)
	}
	if err := netns.WatchHandshakes(g.raw, g.loopback); err != nil {
		return err
	}
	if err := netns.HoldHandshakes(g.Listener); err != nil {
		return err
	}
	g.holding = true
	return nil
}

// NextHandshake waits for one. It needs HoldHandshakes, and returns net.ErrClosed after Close.
func (g *Gateway) NextHandshake() (*Handshake, error) {
	syn, err := netns.ReadSYN(g.raw)
	if err != nil {
		return nil, err
	}
	return &Handshake{Source: syn.Source, Destination: g.withoutAlias(syn.Destination), socket: g.raw, syn: syn}, nil
}

// Accept lets the connection reach Listener, unless the program has given up.
func (h *Handshake) Accept() error { return h.syn.Accept(h.socket) }

// Refuse makes connect fail with ECONNREFUSED.
func (h *Handshake) Refuse() error { return h.syn.Refuse(h.socket) }

// Alias returns the address at which a guest's loopback address arrives.
func Alias(addr netip.AddrPort) netip.AddrPort { return inNet(loopbackAlias, addr) }

// inNet replaces the first byte of an IPv4 address.
func inNet(first byte, addr netip.AddrPort) netip.AddrPort {
	bytes := addr.Addr().As4()
	bytes[0] = first
	return netip.AddrPortFrom(netip.AddrFrom4(bytes), addr.Port())
}

// A guest's loopback ends inside it. The agent passes a connection to a granted
// address 127.a.b.c on as one to loopbackAlias.a.b.c, which is reserved.
const loopbackAlias = 240
