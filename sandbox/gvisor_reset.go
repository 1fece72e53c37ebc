package sandbox

import (
	"errors"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/netns"
)

// gVisor restores the guest's end of each TCP connection over the link, but the node's end is
// gone. A program that only reads would never find out.

// connection is a TCP connection over a guest's link.
type connection struct {
	Node      netip.AddrPort // any address, behind a gateway
	GuestPort uint16
}

// connections lists those of which the node still has its end.
func (g *Guest) connections() ([]connection, error) {
	var sockets []*netlink.Socket
	err := netns.Do(g.jail.network, func() (err error) {
		sockets, err = netlink.SocketDiagTCP(unix.AF_INET)
		return err
	})
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, err
	}
	var list []connection
	for _, s := range sockets {
		local, _ := netip.AddrFromSlice(s.ID.Source.To4())
		if s.ID.Destination.Equal(agent.GuestAddress.AsSlice()) && s.State != netlink.TCP_TIME_WAIT {
			list = append(list, connection{netip.AddrPortFrom(local, s.ID.SourcePort), s.ID.DestinationPort})
		}
	}
	return list, nil
}

// resetSevered sends the guest a SYN on each connection that its restore has cut. The guest
// responds with an ACK (RFC 5961, section 4), and the host's kernel to that with a valid reset.
// The guest's routes on the host must be complete.
func (g *Guest) resetSevered() error {
	if len(g.severed) == 0 {
		return nil
	}
	return netns.Do(g.jail.network, func() error {
		socket, err := netns.OpenRawSocket()
		if err != nil {
			return err
		}
		defer socket.Close()
		for _, c := range g.severed {
			if err := netns.SendSYN(socket, c.Node, netip.AddrPortFrom(agent.GuestAddress, c.GuestPort)); err != nil {
				return err
			}
		}
		return nil
	})
}
