package gangnet

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"testing/iotest"

	"holdfast/internal/gang"
)

func packetOf(from, to int, payload string) []byte {
	source, destination := gang.MemberAddress(from), gang.MemberAddress(to)
	packet := slices.Concat(make([]byte, ipSource), source[:], destination[:], []byte(payload))
	packet[0] = ipWithoutOptions
	binary.BigEndian.PutUint16(packet[ipTotalLength:], uint16(len(packet)))
	return packet
}

// guards P7
func TestOnlyPlainIPv4WithinTheGangIsValid(t *testing.T) {
	if from, to, valid := ranksOf(packetOf(2, 0, "x"), 3); from != 2 || to != 0 || !valid {
		t.Errorf("from %d to %d, valid: %t", from, to, valid)
	}
	with := func(at int, value byte) []byte {
		packet := packetOf(2, 0, "data")
		packet[at] = value
		return packet
	}
	for name, packet := range map[string][]byte{
		"empty": nil, "cut": packetOf(2, 0, "")[:ipHeaderBytes-1], "IPv6": with(0, 0x60), "options": with(0, 0x46), "another length": with(ipTotalLength+1, ipHeaderBytes),
		"from outside": with(ipSource+2, 254), "to outside": with(ipDestination, 127), "to the network": with(ipDestination+3, 0),
		"to all": with(ipDestination+3, 255), "from no member": packetOf(3, 0, ""), "to no member": packetOf(0, 3, ""),
	} {
		if _, _, valid := ranksOf(packet, 3); valid {
			t.Errorf("%s: it is valid", name)
		}
	}
}

func FuzzFrames(f *testing.F) {
	f.Add(appendFrame(appendFrame(appendFrame(nil, packetOf(0, 1, "a")), nil), packetOf(2, 1, "b")))
	f.Add(appendFrame(nil, make([]byte, maxFrameBytes-lengthBytes)))
	f.Fuzz(func(t *testing.T, data []byte) {
		rest := data
		_ = readFrames(bufio.NewReaderSize(iotest.HalfReader(bytes.NewReader(data)), maxFrameBytes), func(packet []byte) {
			for bytes.HasPrefix(rest, appendFrame(nil, nil)) {
				rest = rest[lengthBytes:]
			}
			var found bool
			if rest, found = bytes.CutPrefix(rest, appendFrame(nil, packet)); !found {
				t.Fatalf("%x is not the next frame", packet)
			}
			from, to, valid := ranksOf(packet, 3)
			if valid && !bytes.Equal(packet[ipSource:ipHeaderBytes], packetOf(from, to, "")[ipSource:]) {
				t.Errorf("%x is taken to go from %d to %d", packet, from, to)
			}
		})
	})
}
