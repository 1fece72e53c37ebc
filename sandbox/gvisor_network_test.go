package sandbox

import (
	"cmp"
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"

	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/netns"
)

func TestGuestLinkHasOnlyPermanentNeighbours(t *testing.T) {
	needRoot(t)
	var neighbours []netlink.Neigh
	mustDo(t, linux.AwaitThread(func() error {
		if err := netns.NewLink(true); err != nil {
			return err
		}
		device, err := netlink.LinkByName(netns.GuestDevice)
		if err != nil {
			return err
		}
		taken := netlink.AddrDel(device, &netlink.Addr{IPNet: netns.OnLink(agent.GuestAddress, netns.LinkPrefix)}) // as by runsc
		if err := cmp.Or(taken, netns.AddressLink(), netns.RaiseLink()); err != nil {
			return err
		}
		conn, err := net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(agent.GuestAddress, agent.Port)))
		if err != nil {
			return err
		}
		defer conn.Close()
		_, sent := conn.Write([]byte("x"))
		neighbours, err = netlink.NeighList(0, netlink.FAMILY_ALL)
		return cmp.Or(sent, err)
	}))
	if len(neighbours) != 1 || neighbours[0].State != netlink.NUD_PERMANENT {
		t.Errorf("the namespace has the neighbours %+v", neighbours)
	}
}
