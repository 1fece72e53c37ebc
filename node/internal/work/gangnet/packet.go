package gangnet

import (
	"bufio"
	"encoding/binary"

	"holdfast/internal/gang"
)

const (
	// The header of IPv4, as in RFC 791.
	ipHeaderBytes                          = 20
	ipWithoutOptions                       = 0x45 // its first byte
	ipTotalLength, ipSource, ipDestination = 2, 12, 16

	// A link carries frames, each of which is a length and a packet. An empty one is a heartbeat.
	lengthBytes   = 2
	maxFrameBytes = lengthBytes + 1<<16 - 1
)

// ranksOf returns the members between which a packet travels, if it is IPv4 within a gang of a size.
// It refuses options, which could name further addresses.
func ranksOf(packet []byte, size int) (from, to int, valid bool) {
	if len(packet) < ipHeaderBytes || packet[0] != ipWithoutOptions || int(binary.BigEndian.Uint16(packet[ipTotalLength:])) != len(packet) {
		return 0, 0, false
	}
	from, knownSource := rankOf([4]byte(packet[ipSource:]), size)
	to, knownDestination := rankOf([4]byte(packet[ipDestination:]), size)
	return from, to, knownSource && knownDestination
}

func rankOf(addr [4]byte, size int) (rank int, known bool) {
	rank = int(addr[3]) - int(gang.MemberAddress(0)[3])
	return rank, rank >= 0 && rank < size && addr == gang.MemberAddress(rank)
}

func appendFrame(frames, packet []byte) []byte {
	return append(binary.BigEndian.AppendUint16(frames, uint16(len(packet))), packet...)
}

// readFrames returns only with an error. A packet is valid until handle returns. r must have a buffer of at least maxFrameBytes.
func readFrames(r *bufio.Reader, handle func(packet []byte)) error {
	for {
		frame, err := r.Peek(lengthBytes)
		if err == nil {
			frame, err = r.Peek(lengthBytes + int(binary.BigEndian.Uint16(frame)))
		}
		if err != nil {
			return err
		}
		if len(frame) > lengthBytes {
			handle(frame[lengthBytes:])
		}
		_, _ = r.Discard(len(frame)) // it is in the buffer
	}
}
