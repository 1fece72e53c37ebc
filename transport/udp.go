package transport

import (
	"net"
	"net/netip"

	"github.com/quic-go/quic-go"
	"golang.org/x/net/ipv4"
)

const (
	// batchMessages is how many messages one system call may return.
	batchMessages = 8
	// messageBytes holds the most that the kernel coalesces.
	messageBytes = 64 << 10
	// controlBytes is as much as quic-go provides for a packet's control messages.
	controlBytes = 128
)

// kernelSocket has the methods of a *net.UDPConn that quic-go and package ipv4 look for.
type kernelSocket interface {
	quic.OOBCapablePacketConn
	net.Conn
	SetWriteBuffer(bytes int) error
}

// sharedSocket is a kernel socket that also receives datagrams for somebody else; see Config.PacketConn.
type sharedSocket interface {
	kernelSocket
	Divert(datagram []byte, from netip.AddrPort) bool
}

// batchSocket is a kernel socket on which quic-go sends and receives many packets at once.
// quic-go has the kernel split what it sends (GSO), but cannot read what the kernel has
// coalesced (GRO), so ReadBatch splits that. Only one goroutine may read.
type batchSocket struct {
	kernelSocket
	divert func(datagram []byte, from netip.AddrPort) bool // may be nil

	kernel   *ipv4.PacketConn // also reads IPv6
	messages []ipv4.Message
	unread   []ipv4.Message // the end of those that were received last
	offset   int            // of the next datagram in unread[0]
	segment  int            // the size of the datagrams in unread[0]; its last may be shorter
}

func newBatchSocket(socket kernelSocket, divert func([]byte, netip.AddrPort) bool) *batchSocket {
	s := &batchSocket{kernelSocket: socket, divert: divert, kernel: ipv4.NewPacketConn(socket)}
	for range batchMessages {
		s.messages = append(s.messages, ipv4.Message{Buffers: [][]byte{make([]byte, messageBytes)}, OOB: make([]byte, controlBytes)})
	}
	enableGRO(socket)
	return s
}

// ReadBatch puts one datagram into each of the first packets. It waits until it has at least one.
func (s *batchSocket) ReadBatch(packets []ipv4.Message, flags int) (filled int, _ error) {
	for filled < len(packets) {
		if len(s.unread) == 0 {
			if filled > 0 {
				break
			}
			n, err := s.kernel.ReadBatch(s.messages, flags)
			if err != nil {
				return 0, err
			}
			s.unread = s.messages[:n]
			continue
		}
		message := &s.unread[0]
		datagram := s.cutDatagram()
		if s.divert != nil {
			diverted := s.divert(datagram, message.Addr.(*net.UDPAddr).AddrPort())
			if diverted {
				continue
			}
		}
		packet := &packets[filled]
		packet.N = copy(packet.Buffers[0], datagram)
		packet.NN = copy(packet.OOB, message.OOB[:message.NN])
		packet.Addr = message.Addr
		filled++
	}
	return filled, nil
}

// cutDatagram removes the first datagram from the unread messages.
func (s *batchSocket) cutDatagram() []byte {
	message := &s.unread[0]
	if s.offset == 0 {
		s.segment = segmentSize(message.OOB[:message.NN])
	}
	datagram := message.Buffers[0][s.offset:message.N]
	if s.segment > 0 && s.segment < len(datagram) {
		s.offset += s.segment
		return datagram[:s.segment]
	}
	s.unread = s.unread[1:]
	s.offset = 0
	return datagram
}

// WriteMsgUDP reports a packet as sent while the link is down; see linkdown.go.
func (s *batchSocket) WriteMsgUDP(packet, oob []byte, to *net.UDPAddr) (int, int, error) {
	n, oobn, err := s.kernelSocket.WriteMsgUDP(packet, oob, to)
	if countsAsLost(packet, err) {
		return len(packet), len(oob), nil
	}
	return n, oobn, err
}

// socketForQUIC returns what quic-go gets in place of a socket.
func socketForQUIC(socket net.PacketConn) net.PacketConn {
	switch s := socket.(type) {
	case *net.UDPConn:
		return newBatchSocket(s, nil)
	case sharedSocket:
		return newBatchSocket(s, s.Divert)
	case tunableSocket:
		return tolerantSocket{s}
	}
	return socket
}
