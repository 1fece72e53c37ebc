package gangnet

import (
	"encoding/binary"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"holdfast/internal/gang"
)

// A member's kernel refuses the remote shell both before its listener has started and after the member has ended,
// so a caller would have to keep trying. The node knows the difference, and gives another error after the end.

const (
	ipTTL, ipProtocol, ipChecksum = 8, 9, 10
	// The header of TCP, as in RFC 9293.
	tcpHeaderBytes, tcpDestination, tcpFlags = 20, 2, 13
	tcpSYN, tcpACK                           = 0x02, 0x10
	// protocolUnreachable is the code of RFC 792 that makes a connect fail with remote.ErrEnded.
	protocolUnreachable = 2
)

// deliver gives a valid packet to a member on this node.
func (n *network) deliver(m *member, packet []byte) {
	if m.ended.Load() && opensRemoteShell(packet) {
		n.route(m, unreachable(packet))
		return
	}
	m.deliver(packet)
}

func opensRemoteShell(packet []byte) bool {
	tcp := packet[ipHeaderBytes:]
	if packet[ipProtocol] != unix.IPPROTO_TCP || len(tcp) < tcpHeaderBytes {
		return false
	}
	return binary.BigEndian.Uint16(tcp[tcpDestination:]) == gang.ListenerPort && tcp[tcpFlags]&(tcpSYN|tcpACK) == tcpSYN
}

// unreachable returns the ICMP error for a TCP packet.
func unreachable(packet []byte) []byte {
	message := icmp.Message{Type: ipv4.ICMPTypeDestinationUnreachable, Code: protocolUnreachable, Body: &icmp.DstUnreach{Data: packet[:ipHeaderBytes+tcpHeaderBytes]}}
	body, _ := message.Marshal(nil) // it fails only for an unknown type
	header := make([]byte, ipHeaderBytes)
	header[0], header[ipTTL], header[ipProtocol] = ipWithoutOptions, 1, unix.IPPROTO_ICMP
	binary.BigEndian.PutUint16(header[ipTotalLength:], uint16(ipHeaderBytes+len(body)))
	copy(header[ipSource:], packet[ipDestination:ipHeaderBytes])
	copy(header[ipDestination:], packet[ipSource:ipDestination])
	sum := 0
	for i := 0; i < ipHeaderBytes; i += 2 {
		sum += int(binary.BigEndian.Uint16(header[i:]))
	}
	sum = sum>>16 + sum&0xffff
	binary.BigEndian.PutUint16(header[ipChecksum:], ^uint16(sum>>16+sum))
	return append(header, body...)
}
