package guest

import (
	"fmt"
	"net"
	"net/netip"
	"sync"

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
	conn, err := net.DialTCP("tcp4", nil, net.TCPAddrFromAddrPort(v4))
	if err == nil {
		return conn, nil
	}
	if conn, _ := net.DialTCP("tcp6", nil, &net.TCPAddr{IP: net.IPv6loopback, Port: int(port)}); conn != nil {
		return conn, nil
	}
	return nil, err
}
