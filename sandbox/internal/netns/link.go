package netns

import (
	"cmp"
	"net"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/agent"
)

// A guest's network namespace on the host has both ends of one veth pair, and nothing
// else. gVisor's own TCP stack takes one end. Behind the other are the node's sockets: its
// connections to the agent, and the gateway.
const (
	GuestDevice = "eth0"
	nodeDevice  = "node"
	LinkPrefix  = 30
	linkMTU     = 65000
)

// The hardware addresses are fixed, because a restored guest remembers them.
var guestHardware, nodeHardware = net.HardwareAddr{2, 0, 0, 0, 0, 6}, net.HardwareAddr{2, 0, 0, 0, 0, 5}

// addNeighbour adds a permanent entry. Those that the kernel learns share one table for all
// namespaces, which by default holds 1,024.
func addNeighbour(device netlink.Link, addr netip.Addr, hardware net.HardwareAddr) error {
	return netlink.NeighSet(&netlink.Neigh{LinkIndex: device.Attrs().Index, State: netlink.NUD_PERMANENT, IP: addr.AsSlice(), HardwareAddr: hardware})
}

// NewLink moves this thread into a new network namespace, with the device that runsc is to take.
func NewLink(defaultRoute bool) error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	// The link carries no IPv6, whose multicast would fill a neighbour table too. lo keeps it.
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("1"), 0) // a kernel may lack IPv6
	attrs := netlink.NewLinkAttrs()
	attrs.Name = GuestDevice
	attrs.MTU = linkMTU
	attrs.NumTxQueues = 1 // the default is one for each CPU
	attrs.NumRxQueues = 1
	attrs.HardwareAddr = guestHardware
	pair := netlink.NewVeth(attrs)
	pair.PeerName = nodeDevice
	pair.PeerHardwareAddr = nodeHardware
	if err := netlink.LinkAdd(pair); err != nil {
		return err
	}
	err := cmp.Or(
		netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}),
		netlink.AddrAdd(pair, &netlink.Addr{IPNet: OnLink(agent.GuestAddress, LinkPrefix)}),
		netlink.LinkSetUp(pair),
		addNeighbour(pair, agent.NodeAddress, nodeHardware), // runsc passes it on
	)
	if err != nil || !defaultRoute {
		return err
	}
	return netlink.RouteAdd(&netlink.Route{LinkIndex: pair.Index, Gw: agent.NodeAddress.AsSlice()})
}

// AddressLink gives the node's end its address, to which sockets can bind while the link is down.
func AddressLink() error {
	device, err := netlink.LinkByName(nodeDevice)
	if err != nil {
		return err
	}
	return netlink.AddrAdd(device, &netlink.Addr{IPNet: OnLink(agent.NodeAddress, LinkPrefix)})
}

// RaiseLink sets up the node's end. It must come after runsc, which takes every device that is up.
func RaiseLink() error {
	device, err := netlink.LinkByName(nodeDevice)
	if err != nil {
		return err
	}
	// A gateway makes every address local, and this route takes the guest's out again.
	// The locked MTU lets the guest fragment what it forwards to a bridge. Otherwise it drops large segments.
	toGuest := &netlink.Route{LinkIndex: device.Attrs().Index, Dst: OnLink(agent.GuestAddress, 32), Table: unix.RT_TABLE_LOCAL, Scope: netlink.SCOPE_LINK}
	toGuest.MTU = linkMTU
	toGuest.MTULock = true
	return cmp.Or(
		netlink.LinkSetUp(device),
		addNeighbour(device, agent.GuestAddress, guestHardware),
		netlink.RouteReplace(toGuest),
	)
}
