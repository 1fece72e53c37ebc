package transport

import (
	"errors"
	"net"
	"testing"

	"github.com/quic-go/quic-go"
	"pgregory.net/rapid"
)

func from(last byte) net.Addr { return &net.UDPAddr{IP: net.IPv4(10, 0, 0, last), Port: 1} }

func TestGateLimits(t *testing.T) {
	g := newGate(&Limits{Handshakes: 8, HandshakesPerSource: 4, PerSource: 4, Anonymous: 2, Strangers: 9})
	var held []*ticket
	enter := func(last byte) error {
		k, err := g.enter(from(last))
		if err == nil {
			held = append(held, k)
		}
		return err
	}
	for i := range 4 {
		if err := enter(1); err != nil {
			t.Fatal(i, err)
		}
	}
	if err := enter(1); !errors.Is(err, ErrTooMany) {
		t.Errorf("fifth of one source: %v", err)
	}
	for range 4 {
		if err := enter(2); err != nil {
			t.Fatal(err)
		}
	}
	if err := enter(3); !errors.Is(err, ErrTooMany) {
		t.Errorf("ninth handshake: %v", err)
	}
	if !g.suspicious(from(9)) {
		t.Error("a new source need not prove its address while all is full")
	}
	// Nodes leave the gate, clients stay in it.
	if err := held[0].established(true); err != nil {
		t.Error(err)
	}
	for _, k := range held[1:3] {
		if err := k.established(false); err != nil {
			t.Error(err)
		}
	}
	if err := held[3].established(false); !errors.Is(err, ErrTooMany) {
		t.Errorf("third client: %v", err)
	}
	for _, k := range held {
		k.leave()
	}
	if g.suspicious(from(1)) {
		t.Error("an empty gate is suspicious")
	}
}

// A voter that comes back must get in, however many clients speak from its address.
func TestClientsDoNotKeepNodesAtTheirAddressOut(t *testing.T) {
	limits := Limits{PerSource: 600, Anonymous: 600}
	limits.fill()
	g := newGate(&limits)
	for i := range limits.PerSource {
		k, err := g.enter(from(1))
		if err == nil {
			err = k.established(false)
		}
		if err != nil {
			t.Fatalf("client %d: %v", i, err)
		}
		k.authenticated()
	}
	client, err := g.enter(from(1))
	if err != nil {
		t.Fatal(err)
	}
	if err := client.established(false); !errors.Is(err, ErrTooMany) {
		t.Errorf("one client too many: %v", err)
	}
	client.leave()
	node, err := g.enter(from(1))
	if err == nil {
		err = node.established(true)
	}
	if err != nil {
		t.Errorf("the node: %v", err)
	}
}

// One address that opens connections and says nothing leaves room for the others.
func TestOneAddressCannotTakeAllHandshakes(t *testing.T) {
	var limits Limits
	limits.fill()
	g := newGate(&limits)
	for range limits.Handshakes {
		_, _ = g.enter(from(1))
	}
	if _, err := g.enter(from(2)); err != nil || g.handshake > limits.Handshakes/2 {
		t.Errorf("another address: %v, while %d of %d handshakes go on", err, g.handshake, limits.Handshakes)
	}
}

// Whatever the order of events, everything is given back.
func TestGateBalances(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGate(&Limits{Handshakes: 5, HandshakesPerSource: 3, PerSource: 1, Anonymous: 2, Strangers: 2})
		var held []*ticket
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			switch op := rapid.IntRange(0, 4).Draw(t, "op"); {
			case op == 0:
				if k, err := g.enter(from(rapid.Byte().Draw(t, "src") % 3)); err == nil {
					held = append(held, k)
				}
			case len(held) == 0:
			default:
				k := held[rapid.IntRange(0, len(held)-1).Draw(t, "which")]
				if op == 3 {
					k.leave()
				} else if op == 4 {
					k.authenticated()
				} else if !k.anonymous && !k.done { // established once
					_ = k.established(op == 1)
				}
			}
			if g.handshake < 0 || g.handshake > 5 || g.anonymous < 0 || g.anonymous > 2 || g.strangers < 0 || g.strangers > g.anonymous {
				t.Fatalf("%d handshakes, %d anonymous", g.handshake, g.anonymous)
			}
		}
		for _, k := range held {
			k.leave()
			k.leave() // twice is once
		}
		if g.handshake != 0 || g.anonymous != 0 || g.strangers != 0 || len(g.sources) != 0 {
			t.Fatalf("left over: %d %d %v", g.handshake, g.anonymous, g.sources)
		}
	})
}

func TestClasses(t *testing.T) {
	want := map[Class]string{Raft: "raft", Gossip: "gossip", RPC: "rpc", Bulk: "bulk", Join: "join", Client: "client"}
	for c, name := range want {
		back, ok := classOf(c.ALPN())
		if c.String() != name || c.ALPN() != "holdfast-"+name+"/1" || back != c || !ok {
			t.Errorf("%d: %s %s %v", c, c, c.ALPN(), back)
		}
		if c.Mutual() == (c == Join || c == Client) {
			t.Errorf("%s: mutual %v", c, c.Mutual())
		}
	}
	if c := Class(77); c.ALPN() != "" || c.Mutual() || c.String() != "class(77)" {
		t.Error("an unknown class means something")
	}
}

// Without faults quic-go must get a socket with control messages: any other would cost
// segmentation offload, a fifth to a third of the CPU.
func TestSocketKeepsItsOffloads(t *testing.T) {
	m, err := Listen(Config{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if _, ok := m.tr.Conn.(quic.OOBCapablePacketConn); !ok {
		t.Errorf("quic-go got a %T", m.tr.Conn)
	}
}

// One host has a whole /64 of IPv6.
func TestOneHostIsOneSource(t *testing.T) {
	var limits Limits
	limits.fill()
	g := newGate(&limits)
	for i := range limits.Handshakes {
		a := net.ParseIP("2001:db8::")
		a[15] = byte(i)
		_, _ = g.enter(&net.UDPAddr{IP: a, Port: 1})
	}
	if _, err := g.enter(from(2)); err != nil {
		t.Errorf("another host: %v", err)
	}
}
