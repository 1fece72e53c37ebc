package relay

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// flowIdle is longer than QUIC's idle timeout between any two of our endpoints.
	flowIdle     = 5 * time.Second
	maxDatagram  = 1500
	maxEarly     = 4 // datagrams kept while the server is dialled; a ClientHello takes two
	maxNodePeers = 1 << 16
)

// PacketConn is a node's UDP socket, which also receives the datagrams of clients.
// Its reader must offer each datagram to Divert, as package transport does.
type PacketConn struct {
	*net.UDPConn
	servers  Servers
	isClient func(datagram []byte) bool
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu    sync.Mutex
	flows map[netip.AddrPort]*flow
	// Addresses that the node has written to lately, in two generations. They
	// never become flows, or one forged datagram could divert a peer's traffic.
	peers, oldPeers map[netip.AddrPort]bool
	rotated         time.Time
}

// flow is guarded by PacketConn.mu.
type flow struct {
	server net.Conn // nil until dialled
	early  [][]byte
}

// ListenUDP opens a socket. isClient recognizes the first datagram of a client.
func ListenUDP(addr string, servers Servers, isClient func(datagram []byte) bool) (*PacketConn, error) {
	socket, err := net.ListenPacket("udp", addr)
	if err != nil {
		return nil, err
	}
	c := &PacketConn{UDPConn: socket.(*net.UDPConn), servers: servers, isClient: isClient, flows: map[netip.AddrPort]*flow{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// WriteMsgUDP sends datagrams of the node itself.
func (c *PacketConn) WriteMsgUDP(b, oob []byte, to *net.UDPAddr) (n, oobn int, err error) {
	c.mu.Lock()
	if time.Since(c.rotated) > flowIdle || len(c.peers) >= maxNodePeers {
		c.peers, c.oldPeers, c.rotated = map[netip.AddrPort]bool{}, c.peers, time.Now()
	}
	c.peers[unmapped(to.AddrPort())] = true
	c.mu.Unlock()
	return c.UDPConn.WriteMsgUDP(b, oob, to)
}

// Close closes the socket and ends all flows.
func (c *PacketConn) Close() error {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	defer c.running.Wait()
	return c.UDPConn.Close()
}

func unmapped(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

// Divert relays or drops a client's datagram, and returns false for any other.
func (c *PacketConn) Divert(datagram []byte, from netip.AddrPort) bool {
	from = unmapped(from)
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.flows[from]
	if c.peers[from] || c.oldPeers[from] || f == nil && !c.isClient(datagram) {
		return false
	}
	if f == nil {
		if len(c.flows) >= maxClients || c.ctx.Err() != nil {
			return true
		}
		f = &flow{}
		c.flows[from] = f
		c.running.Go(func() { c.serveFlow(f, from) })
	}
	if f.server != nil {
		_, _ = f.server.Write(datagram) // QUIC retransmits
	} else if len(f.early) < maxEarly {
		f.early = append(f.early, slices.Clone(datagram))
	}
	return true
}

// serveFlow returns the server's datagrams to a client until the server falls silent.
func (c *PacketConn) serveFlow(f *flow, client netip.AddrPort) {
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.flows, client)
	}()
	server, ok := c.servers.dial(c.ctx, "udp")
	if !ok {
		return
	}
	defer func() { _ = server.Close() }()
	defer context.AfterFunc(c.ctx, func() { _ = server.Close() })()
	c.mu.Lock()
	for _, datagram := range f.early {
		_, _ = server.Write(datagram)
	}
	f.server, f.early = server, nil
	c.mu.Unlock()
	for b := make([]byte, maxDatagram); ; {
		_ = server.SetReadDeadline(time.Now().Add(flowIdle))
		n, err := server.Read(b)
		if err != nil {
			return
		}
		_, _ = c.WriteToUDPAddrPort(b[:n], client)
	}
}
