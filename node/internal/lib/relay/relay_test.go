package relay

import (
	"net"
	"net/netip"
	"testing"
)

func TestWhichDatagramsAreDiverted(t *testing.T) {
	release := make(chan struct{}) // keeps the flows in the table
	c, err := ListenUDP("127.0.0.1:0", func() []string { <-release; return nil }, func(b []byte) bool { return string(b) == "hello" })
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	defer close(release)
	own := c.LocalAddr().(*net.UDPAddr)
	if _, _, err := c.WriteMsgUDP([]byte("x"), nil, own); err != nil {
		t.Fatal(err)
	}
	peer := own.AddrPort()
	stranger := func(n int) netip.AddrPort { return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), uint16(n)) }
	for _, step := range []struct {
		name, datagram string
		from           netip.AddrPort
		diverted       bool
	}{
		{"a node's handshake", "other", stranger(1), false},
		{"a client's handshake", "hello", stranger(1), true},
		{"the rest of its flow", "other", stranger(1), true},
		{"a handshake from a peer's address", "hello", peer, false},
		{"the peer's traffic after that", "other", peer, false},
	} {
		if c.Divert([]byte(step.datagram), step.from) != step.diverted {
			t.Errorf("%s: want diverted = %v", step.name, step.diverted)
		}
	}
	for n := range 2 * maxClients {
		if !c.Divert([]byte("hello"), stranger(n)) || !c.Divert([]byte("other"), stranger(1)) {
			t.Fatalf("client %d reached the node", n)
		}
	}
	if flows, early := len(c.flows), len(c.flows[stranger(1)].early); flows != maxClients || early != maxEarly {
		t.Errorf("%d flows, and %d datagrams kept for one", flows, early)
	}
}
