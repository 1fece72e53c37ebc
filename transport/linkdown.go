package transport

import (
	"errors"
	"net"
	"syscall"
)

// quic-go ends a connection at the first packet that the kernel refuses to send, as it does
// while an interface is down or has no address. tolerantSocket and batchSocket report that packet as sent.

// tunableSocket is a wrapped socket whose options quic-go can still set.
type tunableSocket interface {
	net.PacketConn
	syscall.Conn
	SetReadBuffer(bytes int) error
	SetWriteBuffer(bytes int) error
}

type tolerantSocket struct{ tunableSocket }

func (s tolerantSocket) WriteTo(packet []byte, to net.Addr) (int, error) {
	n, err := s.tunableSocket.WriteTo(packet, to)
	if countsAsLost(packet, err) {
		return len(packet), nil
	}
	return n, err
}

// countsAsLost is false for the packets of a handshake, so that a dial fails at once and says why.
func countsAsLost(packet []byte, err error) bool {
	const longHeader = 0x80 // RFC 9000 section 17.2
	errno, ok := errors.AsType[syscall.Errno](err)
	if !ok || packet[0]&longHeader != 0 {
		return false
	}
	switch errno {
	case syscall.ENETDOWN, syscall.ENETUNREACH, syscall.EHOSTDOWN, syscall.EHOSTUNREACH, syscall.EADDRNOTAVAIL, syscall.ENODEV, syscall.ENOBUFS:
		return true
	case syscall.EPERM, syscall.EACCES, syscall.EINVAL: // a firewall's rule; a route of type prohibit or blackhole
		return true
	}
	return false
}
