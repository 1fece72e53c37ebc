package sandbox

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/netns"
)

// greet tells each connection to a gateway the address that it dialled.
func greet(t *testing.T, g *Gateway) {
	t.Cleanup(g.Close)
	go func() {
		for {
			conn, err := g.Listener.Accept()
			if err != nil {
				return
			}
			fmt.Fprintln(conn, "gateway", conn.LocalAddr())
			conn.Close()
		}
	}()
}

// guards P7
func TestGateway(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	s := idleSandbox(t, testRuntime(t, 0), Limits{})
	expect := func(address, want string) {
		t.Helper()
		if _, got := execScript(t.Context(), t, s, false, "bash -c 'cat </dev/tcp/"+address+"'"); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", address, got, want)
		}
	}
	expect("198.18.0.9/5432", "unreachable")

	g, err := s.OpenGateway()
	if err != nil {
		t.Fatal(err)
	}
	greet(t, g)
	expect("198.18.0.9/5432", "gateway 198.18.0.9:5432")
	expect("198.19.7.7/22", "gateway 198.19.7.7:22")
	expect("127.0.0.1/80", "refused")

	const server = `$s = IO::Socket::INET->new(LocalPort => 80, Listen => 5) or die; exit if fork; close STDOUT; close STDERR; while ($c = $s->accept) { print $c "own"; close $c }`
	if res, out := execScript(t.Context(), t, s, false, "perl -MIO::Socket::INET -e '"+server+"'"); res.ExitCode != 0 {
		t.Fatalf("listen on port 80: %s", out)
	}
	expect("127.0.0.1/80", "own")
	expect("198.18.0.9/80", "gateway")

	if err := g.SetLoopback([]netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:80")}); err != nil {
		t.Fatal(err)
	}
	expect("127.0.0.1/80", "gateway 127.0.0.1:80")
	expect("127.0.0.1/81", "refused")
	conn, err := s.Dial(t.Context(), 80)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got, _ := io.ReadAll(conn); string(got) != "own" {
		t.Errorf("Dial reached %q, want the sandbox's own server", got)
	}

	if err := g.SetLoopback(nil); err != nil {
		t.Fatal(err)
	}
	expect("127.0.0.1/80", "own")
}

func TestTaskListensOnAPortThatItCalls(t *testing.T) {
	s := idleSandbox(t, testRuntime(t, 0), Limits{})
	g, err := s.OpenGateway()
	if err != nil {
		t.Fatal(err)
	}
	greet(t, g)
	const script = `sub call { $c = IO::Socket::INET->new("198.18.0.9:8080") or die "call: $!"; print scalar <$c>; $c }
		close call(); $open = call();
		$server = IO::Socket::INET->new(LocalPort => 8080, Listen => 5, ReuseAddr => 1) or die "listen: $!";
		call(); IO::Socket::INET->new("127.0.0.1:8080") and $server->accept and print "own\n"`
	_, got := execScript(t.Context(), t, s, false, "perl -MIO::Socket::INET -e '"+script+"'")
	if want := strings.Repeat("gateway 198.18.0.9:8080\n", 3) + "own\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestGatewayHoldsHandshakes(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	s := idleSandbox(t, testRuntime(t, 0), Limits{})
	g, err := s.OpenGateway()
	if err != nil {
		t.Fatal(err)
	}
	greet(t, g)
	if err := g.HoldHandshakes(); err != nil {
		t.Fatal(err)
	}
	loopback := []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:22"), netip.MustParseAddrPort("127.0.0.1:23")}
	for port := range uint16(netns.MaxSteered - 1 - len(loopback)) { // the longest filter must fit
		loopback = append(loopback, netip.AddrPortFrom(netip.MustParseAddr("127.0.0.9"), 1000+port))
	}
	for range 2 { // also beside the one that it replaces
		if err := g.SetLoopback(loopback); err != nil {
			t.Fatal(err)
		}
	}
	go func() {
		for h, err := g.NextHandshake(); err == nil; h, err = g.NextHandshake() {
			switch h.Destination.Port() {
			case 22:
				err = h.Accept()
			case 23:
				err = h.Refuse()
			case 24:
				t.Errorf("a handshake with the sandbox's own %s was reported", h.Destination)
			}
			if err != nil && !errors.Is(err, net.ErrClosed) {
				t.Error(err)
			}
		}
	}()
	for address, want := range map[string]string{
		"198.18.0.9/22": "gateway 198.18.0.9:22", "198.18.0.9/23": "connect: Connection refused", "198.18.0.9/25": "status 124",
		"127.0.0.1/22": "gateway 127.0.0.1:22", "127.0.0.1/23": "connect: Connection refused", "127.0.0.1/24": "connect: Connection refused",
	} {
		seconds := 60.0
		if want == "status 124" { // it gets no decision
			seconds = 0.3
		}
		script := fmt.Sprintf("timeout %v bash -c 'cat </dev/tcp/%s'; echo status $?", seconds, address)
		if _, got := execScript(t.Context(), t, s, false, script); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", address, got, want)
		}
	}
}

func TestNetworkWithAGatewayIsNotReused(t *testing.T) {
	r := testRuntime(t, 0)
	for range settledStarts + 4 {
		spec := shell("true")
		spec.Owner = "a"
		spec.Gateway = func(g *Gateway, err error) {
			if err != nil {
				t.Error(err)
				return
			}
			g.Close()
		}
		wantExit(t, runSpec(t, r, spec), 0)
	}
	spec := Spec{Owner: "a", Command: []string{"bash", "-c", ": </dev/tcp/198.18.0.9/80"}}
	if o := runSpec(t, r, spec); !strings.Contains(o.String(), "unreachable") {
		t.Errorf("a later task has the route: %s", o)
	}
}

// BenchmarkGateway reports what a gateway adds to a sandbox that runs /bin/true.
func BenchmarkGateway(b *testing.B) {
	r := testRuntime(b, 0)
	var gateway *Gateway
	plain := Spec{Command: []string{"/bin/true"}}
	connected := plain
	connected.Gateway = func(g *Gateway, err error) {
		if err != nil {
			b.Error(err)
		}
		gateway = g
	}
	var without, with time.Duration
	for b.Loop() {
		began := time.Now()
		runSpec(b, r, plain)
		without += time.Since(began)
		began = time.Now()
		runSpec(b, r, connected)
		with += time.Since(began)
		if gateway != nil {
			gateway.Close()
		}
	}
	b.ReportMetric(float64(with)/float64(without), "with/without")
	b.ReportMetric((with-without).Seconds()*1000/float64(b.N), "ms-added")
}

func TestClosedGatewayReturnsErrClosed(t *testing.T) {
	g, err := idleSandbox(t, testRuntime(t, 0), Limits{}).OpenGateway()
	mustDo(t, err)
	g.Close()
	if err := g.SetLoopback([]netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:80")}); !errors.Is(err, net.ErrClosed) {
		t.Errorf("SetLoopback: %v", err)
	}
	if err := g.HoldHandshakes(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("HoldHandshakes: %v", err)
	}
}
