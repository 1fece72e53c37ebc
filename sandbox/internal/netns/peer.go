package netns

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/agent"
)

// A peer is another sandbox, for which the node connects to a server. These are the two ends of such a
// connection. They are routes and not addresses of an interface, so no server takes them for its own host's.
var (
	// No gateway takes what is sent to agent.NodeAddress, and a native sandbox has no other use for it.
	peerSource4, peerDestination4 = agent.GuestAddress, agent.NodeAddress
	// RFC 5180 keeps these off every network.
	peerSource6, peerDestination6 = netip.MustParseAddr("2001:2::6"), netip.MustParseAddr("2001:2::5")
)

// RoutePeer prepares a native sandbox's namespace for DialFromPeer. It may be repeated.
func RoutePeer() error {
	for _, addr := range []netip.Addr{peerSource4, peerDestination4, peerSource6, peerDestination6} {
		const loopbackIndex = 1
		err := netlink.RouteReplace(&netlink.Route{
			Type: unix.RTN_LOCAL, Dst: netlink.NewIPNet(addr.AsSlice()), LinkIndex: loopbackIndex,
			Table: unix.RT_TABLE_LOCAL, Protocol: unix.RTPROT_STATIC, Scope: netlink.SCOPE_HOST,
		})
		if err != nil && (addr.Is4() || hasIPv6()) {
			return err
		}
	}
	return nil
}

// hasIPv6 is false where the kernel lacks it, or it is switched off for the namespace.
func hasIPv6() bool {
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_V6)
	for _, addr := range addrs {
		if addr.IP.Equal(net.IPv6loopback) {
			return true
		}
	}
	return err != nil
}

// DialFromPeer connects to a server that listens on all addresses of either family, or on a member's
// address, which may be zero. Without such a server, the error is ECONNREFUSED.
func DialFromPeer(ctx context.Context, member netip.Addr, port uint16) (*net.TCPConn, error) {
	dial := func(dialer net.Dialer, from, to netip.Addr) (*net.TCPConn, error) {
		// For one literal address, the dialer creates the socket on this thread.
		return dialer.DialTCP(ctx, "tcp", netip.AddrPortFrom(from, 0), netip.AddrPortFrom(to, port))
	}
	conn, err := dial(net.Dialer{}, peerSource4, peerDestination4)
	if errors.Is(err, unix.ECONNREFUSED) && member.IsValid() {
		conn, err = dial(net.Dialer{}, peerSource4, member)
	}
	if !errors.Is(err, unix.ECONNREFUSED) {
		return conn, err
	}
	conn, err6 := dial(net.Dialer{Control: bindFreely}, peerSource6, peerDestination6)
	if err6 != nil && !errors.Is(err6, unix.ECONNREFUSED) && !hasIPv6() {
		return nil, err
	}
	return conn, err6
}

// bindFreely is needed with IPv6, where a local route does not let a socket bind.
func bindFreely(_, _ string, socket syscall.RawConn) (err error) {
	closed := socket.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) })
	return errors.Join(closed, err)
}
