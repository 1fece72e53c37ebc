package guest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/agent"
)

type server struct {
	machine *Machine
	session func(net.Conn)

	mu       sync.Mutex
	keys     agent.Keys
	forwards map[netip.AddrPort]net.Listener
}

// setForwards passes the connections to some loopback addresses on to the node.
func (s *server) setForwards(wanted map[netip.AddrPort]netip.AddrPort) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for from, listener := range s.forwards {
		if _, keep := wanted[from]; !keep {
			listener.Close()
			delete(s.forwards, from)
		}
	}
	for from, to := range wanted {
		if s.forwards[from] != nil {
			continue
		}
		listener, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(from))
		if err != nil {
			return fmt.Errorf("a program in the sandbox uses the granted port: %w", err)
		}
		s.forwards[from] = listener
		go forward(listener, to)
	}
	return nil
}

func forward(listener *net.TCPListener, to netip.AddrPort) {
	for {
		conn, err := listener.AcceptTCP()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			node, err := net.DialTCP("tcp4", nil, net.TCPAddrFromAddrPort(to))
			if err != nil {
				_ = conn.SetLinger(0) // a clean end would look like an empty response
				return
			}
			defer node.Close()
			splice(conn, node)
		}()
	}
}

// dial connects to one of the sandbox's own servers.
func (s *server) dial(port uint16) (*net.TCPConn, error) {
	v4 := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), port)
	s.mu.Lock()
	forwarded := s.forwards[v4] != nil
	s.mu.Unlock()
	if forwarded { // it would lend the caller the sandbox's access to the outside
		return nil, unix.ECONNREFUSED
	}
	conn, err := dialInside(v4)
	if err == nil {
		return conn, nil
	}
	if conn, _ := dialInside(netip.AddrPortFrom(netip.IPv6Loopback(), port)); conn != nil {
		return conn, nil
	}
	return nil, err
}

// isNested reports whether an address is on a network within the sandbox, such as one of Docker's.
func isNested(addr netip.Addr) bool {
	networks, _ := net.InterfaceAddrs() // what was listed is used
	for _, network := range networks {
		prefix, _ := netip.ParsePrefix(network.String()) // an invalid one contains nothing
		if prefix.Contains(addr) && !addr.IsLoopback() && !prefix.Contains(agent.NodeAddress) {
			return true
		}
	}
	return false
}

// dialTimeout ends the wait for a server that accepts no connections.
const dialTimeout = 10 * time.Second

func dialInside(to netip.AddrPort) (*net.TCPConn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	return agent.Redial(ctx, func(ctx context.Context) (*net.TCPConn, error) {
		var dialer net.Dialer
		return dialer.DialTCP(ctx, "tcp", netip.AddrPort{}, to)
	})
}

// nextSourcePorts maps a range of source ports to that of the next start. The first is gVisor's default.
var nextSourcePorts = map[string]string{
	"16000 65535\n": "40768 65535\n",
	"40768 65535\n": "16000 40767\n",
	"16000 40767\n": "40768 65535\n",
}

// alternateSourcePorts spares restored programs the ports that they used before the save, on which
// a connection takes a second longer: see rescueConnections. A range that the user has set stays.
func alternateSourcePorts() {
	const file = "/proc/sys/net/ipv4/ip_local_port_range"
	if next, ours := nextSourcePorts[readSmall(file)]; ours {
		_ = os.WriteFile(file, []byte(next), 0) // the old range still works
	}
}
