package guest

import (
	"errors"
	"net"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/agent"
)

// setDefaultRoute adds or removes the route through the node. Every restore begins with it.
func setDefaultRoute(wanted bool) error {
	const device = "eth0"
	link, err := netlink.LinkByName(device)
	if err != nil {
		return err
	}
	everywhere := &net.IPNet{IP: net.IPv4zero.To4(), Mask: net.CIDRMask(0, 32)}
	route := &netlink.Route{LinkIndex: link.Attrs().Index, Dst: everywhere, Gw: agent.NodeAddress.AsSlice()}
	if wanted {
		return netlink.RouteReplace(route)
	}
	if err := netlink.RouteDel(route); !errors.Is(err, unix.ESRCH) {
		return err
	}
	return nil
}
