package sandbox

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/gateway"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/netns"
)

// startsRouted reports whether the guest begins with a default route. A restored one may have
// connections that need it to be reset.
func (g *Guest) startsRouted() bool { return g.spec.Gateway != nil && !g.early || g.restored }

// dialAgent connects to the agent's port from the node's end of the link.
func (j *jail) dialAgent(ctx context.Context) (*net.TCPConn, error) {
	return j.dialGuest(ctx, agent.Port)
}

func (j *jail) dialGuest(ctx context.Context, port uint16) (*net.TCPConn, error) {
	var conn *net.TCPConn
	err := j.inside(func() (err error) {
		// For one literal address, the dialer creates the socket on this thread.
		from := netip.AddrPortFrom(agent.NodeAddress, 0)
		dialer := net.Dialer{KeepAlive: -1} // a suspended guest responds to no probe
		conn, err = dialer.DialTCP(ctx, "tcp4", from, netip.AddrPortFrom(agent.GuestAddress, port))
		return err
	})
	return conn, err
}

// DialAsPeer implements Instance. A server that listens on the guest's link sees the node's end of it.
func (g *Guest) DialAsPeer(ctx context.Context, port uint16) (*net.TCPConn, error) {
	if port == agent.Port { // the agent greets whoever connects with its key
		return nil, fmt.Errorf("port %d belongs to the sandbox's agent: let the server listen on another", port)
	}
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	defer context.AfterFunc(g.alive, cancel)()
	fromNode := func() (*net.TCPConn, error) {
		return agent.Redial(ctx, func(ctx context.Context) (*net.TCPConn, error) { return g.jail.dialGuest(ctx, port) })
	}
	return preferPeer(fromNode, func() (*net.TCPConn, error) { return g.Dial(ctx, port) })
}

// connect reaches the agent, and gives Spec.Proxy and Spec.Gateway their sockets. A restored
// guest's processes already run, so those sockets listen before the link carries anything.
func (g *Guest) connect(ctx context.Context, restored bool) error {
	if err := netns.Do(g.jail.network, g.openProxy); err != nil {
		return fmt.Errorf("open the proxy's socket: %w", err)
	}
	var gateway *Gateway
	var gatewayErr error
	if g.spec.Gateway != nil {
		gateway, gatewayErr = g.openGateway()
	}
	err := g.reachAgent(ctx)
	keepsForwards := restored && gateway != nil // until Gateway.SetLoopback replaces them without a gap
	hasNoForwards := !restored && g.spec.Proxy == nil
	if err == nil && !keepsForwards && !hasNoForwards {
		err = g.forward(ctx, nil)
	}
	if err != nil {
		if gateway != nil {
			gateway.Close()
		}
		return err
	}
	if g.spec.Gateway != nil {
		g.spec.Gateway(gateway, gatewayErr)
	}
	if gateway == nil {
		return g.closeOutside(ctx)
	}
	if !g.startsRouted() {
		return g.setDefaultRoute(ctx, true)
	}
	return nil
}

// openProxy must run in the guest's network namespace.
func (g *Guest) openProxy() error {
	if g.spec.Proxy == nil {
		return nil
	}
	listener, err := netns.ListenTCP(agent.NodeAddress.As4(), ProxyPort)
	if err == nil {
		g.spec.Proxy(listener)
	}
	return err
}

func (g *Guest) reachAgent(ctx context.Context) error {
	if g.linked {
		return nil
	}
	g.linked = true // or else the guest is abandoned
	if err := netns.Do(g.jail.network, netns.RaiseLink); err != nil {
		return fmt.Errorf("connect to the sandbox's network: %w", err)
	}
	return g.awaitAgent(ctx)
}

// closeOutside makes packets to the outside fail at once, as in a native sandbox without a
// gateway. The node's end of the link would drop them silently.
func (g *Guest) closeOutside(ctx context.Context) error {
	// This refuses what still arrives: restored connections, and all from an agent without OpRoute.
	if err := netns.Do(g.jail.network, func() error { return netns.RouteAllToLoopback(netns.Localhost) }); err != nil {
		return fmt.Errorf("close the sandbox's network: %w", err)
	}
	if !g.startsRouted() {
		return nil
	}
	return g.setDefaultRoute(ctx, false)
}

func (g *Guest) setDefaultRoute(ctx context.Context, outside bool) error {
	if g.protocol == agent.Version1 {
		return nil
	}
	_, err := g.call(ctx, agent.Request{Op: agent.OpRoute, Outside: outside})
	return err
}

// OpenGateway implements Instance.
func (g *Guest) OpenGateway() (*Gateway, error) {
	gateway, err := g.openGateway()
	if err != nil {
		return nil, err
	}
	if err := g.setDefaultRoute(g.alive, true); err != nil {
		gateway.Close()
		return nil, err
	}
	return gateway, nil
}

func (g *Guest) openGateway() (opened *Gateway, err error) {
	ns, err := linux.DuplicateFile(g.jail.network)
	if err != nil {
		return nil, errEnded
	}
	defer ns.Close()
	err = netns.Do(ns, func() error {
		opened, err = gateway.New(ns, netns.Localhost)
		return err
	})
	if err != nil {
		return nil, err
	}
	gateway.ForGuest(opened, func(addrs []netip.AddrPort) error { return g.forward(g.alive, addrs) })
	return opened, nil
}

// forward has the agent pass on the connections to the proxy and to some loopback addresses.
func (g *Guest) forward(ctx context.Context, addrs []netip.AddrPort) error {
	forwards := map[netip.AddrPort]netip.AddrPort{}
	for _, addr := range addrs {
		forwards[addr] = gateway.Alias(addr)
	}
	if g.spec.Proxy != nil {
		forwards[netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), ProxyPort)] = netip.AddrPortFrom(agent.NodeAddress, ProxyPort)
	}
	_, err := g.call(ctx, agent.Request{Op: agent.OpForward, Forwards: forwards})
	return err
}
