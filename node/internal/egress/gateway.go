package egress

import (
	"errors"
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"

	"holdfast/client"
	"holdfast/node/internal/outbound"
	"holdfast/sandbox"
)

// useGateway serves the programs that do not use the HTTP proxy. It takes the place of
// the gateway of a start that failed. The caller holds p.changing.
func (p *proxy) useGateway(g *sandbox.Gateway) error {
	if p.gateway != nil {
		p.gateway.Close()
		p.gateway = nil
	}
	dns := ipv4.NewPacketConn(g.DNS)
	if err := errors.Join(dns.SetControlMessage(ipv4.FlagDst, true), g.SetLoopback(p.grants.current().loopback())); err != nil {
		g.Close()
		return err
	}
	p.gateway = g
	p.loops.Go(func() { p.serveDNS(dns) })
	p.loops.Go(func() {
		p.accept(g.Listener, func(conn *ownedConn) { p.loops.Go(func() { p.serveDirect(conn, g.Destination(conn)) }) }, func(conn net.Conn, _ error) { resetOnClose(conn) })
	})
	return nil
}

// targetOf returns the host and port that a program means by an address.
func (p *proxy) targetOf(dialled netip.AddrPort) outbound.Pattern {
	addr := dialled.Addr().Unmap()
	target := outbound.Pattern{Host: addr.String(), Port: dialled.Port()}
	if name, known := p.names.nameOf(addr); known {
		target.Host = name
	} else if addr == localhost && p.grants.current().accessTo(target) == noAccess {
		target.Host = "localhost"
	}
	return target
}

// serveDirect treats a connection to the gateway as a CONNECT to its destination.
func (p *proxy) serveDirect(conn *ownedConn, dialled netip.AddrPort) {
	target := p.targetOf(dialled)
	if target.Port == dnsPort && p.grants.current().accessTo(target) == noAccess {
		p.serveDNSStream(conn)
		return
	}
	upstream, err := p.openTunnel(target)
	if err == nil {
		p.relay(&tunnelConn{conn, conn, target}, upstream)
		return
	}
	// The program sees only a reset, so the result must say why.
	if _, recorded := errors.AsType[*denial](err); !recorded && p.ctx.Err() == nil {
		_ = p.meter.deny(target.String(), client.DeniedUnreachable)
	}
	resetOnClose(conn.Conn)
	conn.Close()
}

// resetOnClose keeps a program from taking a refusal for an empty response.
func resetOnClose(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // it may be closed already
	}
}
