package netns

import (
	"net"
	"testing"

	"golang.org/x/net/ipv4"
)

func FuzzParseHandshake(f *testing.F) {
	f.Add([]byte("\x80\x00\x00\x16SEQ.ACK.\x50\x02\xff\xff\x00\x00\x00\x00data!"))
	f.Add([]byte("\x80\x00\x00\x16SEQ.ACK.\xf0\x02\xff\xff\x00\x00\x00\x00"))
	f.Add([]byte("short"))
	f.Fuzz(func(t *testing.T, segment []byte) {
		h, err := parseHandshake(&ipv4.Header{Src: net.IPv4(127, 0, 0, 1), Dst: net.IPv4(198, 18, 0, 2)}, segment)
		if err != nil {
			return
		}
		if len(h.header) < minTCPHeaderBytes || len(h.header)%4 != 0 {
			t.Fatalf("kept a header of %d bytes", len(h.header))
		}
		setChecksum(h.Source.Addr(), h.Destination.Addr(), h.header)
	})
}
