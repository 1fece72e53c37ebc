package egress

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/lib/outbound"
)

func TestTunnelPassesOnEnds(t *testing.T) {
	halfClose := func(t *testing.T, first, second *net.TCPConn) {
		fmt.Fprint(first, "question")
		_ = first.CloseWrite()
		wantRest(t, "second", second, "question<end>")
		fmt.Fprint(second, "answer")
		second.Close()
		wantRest(t, "first", first, "answer<end>")
	}
	reset := func(t *testing.T, first, second *net.TCPConn) {
		fmt.Fprint(first, "part")
		resetSocket(first)
		wantRest(t, "other end", second, "part<reset>")
	}
	for name, run := range map[string]func(t *testing.T, p *proxy, task, server *net.TCPConn){
		"the task half-closes":   func(t *testing.T, _ *proxy, task, server *net.TCPConn) { halfClose(t, task, server) },
		"the server half-closes": func(t *testing.T, _ *proxy, task, server *net.TCPConn) { halfClose(t, server, task) },
		"the task resets":        func(t *testing.T, _ *proxy, task, server *net.TCPConn) { reset(t, task, server) },
		"the server resets":      func(t *testing.T, _ *proxy, task, server *net.TCPConn) { reset(t, server, task) },
		"the task resets before its first byte": func(t *testing.T, _ *proxy, task, server *net.TCPConn) {
			resetSocket(task)
			wantRest(t, "server", server, "<reset>")
		},
		"the byte limit": func(t *testing.T, p *proxy, task, server *net.TCPConn) {
			p.meter.setLimit(3)
			fmt.Fprint(server, "more")
			wantRest(t, "task", task, "<reset>")
			wantRest(t, "server", server, "<reset>")
		},
		"the host is removed": func(t *testing.T, p *proxy, task, server *net.TCPConn) {
			p.grants.replace(nil, nil)
			wantRest(t, "task", task, "<reset>")
			wantRest(t, "server", server, "<reset>")
		},
		"the attempt is stopped": func(t *testing.T, p *proxy, _, server *net.TCPConn) {
			p.close()
			wantRest(t, "server", server, "<reset>")
		},
		"the task's own kernel ends without a word": func(t *testing.T, p *proxy, _, server *net.TCPConn) {
			p.attempt.Spec.Runtime = fsm.RuntimeGVisor
			wantDrained(t, p, "")
			if open := p.senders.copies(); len(open) != 1 || !open[0].sent {
				t.Error("the drain waited in vain")
			}
			p.close()
			wantRest(t, "server", server, "<reset>")
		},
		"the task sends and exits": func(t *testing.T, p *proxy, task, server *net.TCPConn) {
			fmt.Fprint(task, "last words")
			task.Close()
			wantDrained(t, p, "")
			p.close()
			wantRest(t, "server", server, "last words<end>")
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDestination(t)
			p := proxyFor(t, d.address)
			task := openPort(t, p).connect(d.address)
			run(t, p, task, d.accept())
		})
	}
}

func TestResetThatAWriteMeetsIsAlsoRead(t *testing.T) {
	d := newDestination(t)
	conn := proxyFor(t, "").own(must(net.Dial("tcp", d.address)), func() {})
	resetSocket(d.accept())
	if _, err := conn.Write(make([]byte, 64<<20)); !errors.Is(err, unix.ECONNRESET) {
		t.Fatalf("the write got %v", err)
	}
	wantRest(t, "proxy", conn, "<reset>")
}

// behindProxy leads every name to one server, through a tunnel.
func behindProxy(t *testing.T, hosts string) (*proxy, func(target string) (task, server *net.TCPConn)) {
	upstream := newDestination(t)
	p := proxyWith(t, hosts, outbound.Config{Proxy: "http://" + upstream.address, ProxyResolves: true})
	port := openPort(t, p)
	return p, func(target string) (task, server *net.TCPConn) {
		task = port.request(target)
		server = upstream.accept()
		must(http.ReadRequest(bufio.NewReader(oneByte{server})))
		fmt.Fprint(server, "HTTP/1.1 200 OK\r\n\r\n")
		if status := statusOf(task); status != http.StatusOK {
			t.Fatalf("CONNECT %s: status %d", target, status)
		}
		return task, server
	}
}

// helloFor returns a ClientHello.
func helloFor(serverName string) string {
	near, far := net.Pipe()
	defer far.Close()
	go func() {
		_ = tls.Client(near, &tls.Config{ServerName: serverName, InsecureSkipVerify: true}).Handshake()
	}()
	hello := make([]byte, 16<<10)
	return string(hello[:must(far.Read(hello))])
}

// guards P7
func TestOpeningMustNameNoOtherHost(t *testing.T) {
	for _, c := range []struct {
		name, target, opening string
		passes                bool
	}{
		{"the same name", "db.test:443", helloFor("DB.test"), true},
		{"no name", "db.test:443", helloFor(""), true},
		{"no name on another port", "db.test:6380", helloFor(""), true},
		{"another name", "db.test:443", helloFor("other.test"), false},
		{"another name on another port", "db.test:6380", helloFor("other.test"), false},
		{"not TLS on port 443", "db.test:443", "GET / HTTP/1.1\r\n\r\n", false},
		{"a binary protocol that starts like TLS", "db.test:6380", "\x16\x01length\n", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			p, connect := behindProxy(t, c.target)
			task, server := connect(c.target)
			fmt.Fprint(task, c.opening)
			_ = task.CloseWrite()
			if c.passes {
				wantRest(t, "server", server, c.opening+"<end>")
				return
			}
			wantRest(t, "server", server, "<reset>")
			wantDenial(t, p, c.target, client.DeniedMismatch)
		})
	}
}

func TestBrokenHTTPResponseIsAReset(t *testing.T) {
	for name, response := range map[string]string{
		"chunked":        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\npart\r\n",
		"without length": "HTTP/1.0 200 OK\r\n\r\npart",
	} {
		for _, version := range []string{"1.0", "1.1"} {
			d := newDestination(t)
			task := openPort(t, proxyFor(t, d.address)).send("GET http://%s/ HTTP/%s\r\nHost: %[1]s\r\nConnection: close\r\n\r\n", d.address, version)
			server := d.accept()
			must(http.ReadRequest(bufio.NewReader(server)))
			fmt.Fprint(server, response)
			statusOf(task)
			resetSocket(server)
			if got := rest(task); !strings.HasSuffix(got, "<reset>") {
				t.Errorf("%s, to HTTP/%s: the task read %q", name, version, got)
			}
		}
	}
}

// guards P7
func TestPort80BehindAnUpstreamProxy(t *testing.T) {
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Method, " ", r.RequestURI)
	}))
	defer upstream.Close()
	p := proxyWith(t, "web.test", outbound.Config{Proxy: upstream.URL, ProxyResolves: true})
	port := openPort(t, p)
	inTunnel := func(host string) *net.TCPConn {
		conn := port.connect("web.test:80")
		fmt.Fprintf(conn, "GET /a?b HTTP/1.0\r\nHost: %s\r\n\r\n", host)
		_ = conn.CloseWrite() // as nc does
		return conn
	}
	for _, conn := range []*net.TCPConn{port.send("GET http://web.test/a?b HTTP/1.0\r\n\r\n"), inTunnel("web.test")} {
		statusOf(conn)
		wantRest(t, "task", conn, "GET http://web.test/a?b<end>")
	}
	if h := p.meter.totals()[0]; h.Host != "web.test:80" || h.SentBytes == 0 || h.ReceivedBytes == 0 {
		t.Errorf("traffic: %+v", h)
	}
	for _, conn := range []*net.TCPConn{port.send("GET http://other.test/ HTTP/1.0\r\n\r\n"), inTunnel("other.test")} {
		if status := statusOf(conn); status != http.StatusForbidden {
			t.Errorf("another host: status %d", status)
		}
	}
	wantDenial(t, p, "other.test:80", client.DeniedHost)
	wantDenial(t, p, "web.test:80", client.DeniedMismatch)
}

// refusingAddress keeps its port until the test ends.
func refusingAddress(t *testing.T) string {
	socket := must(unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
	t.Cleanup(func() { unix.Close(socket) })
	if err := unix.Bind(socket, &unix.SockaddrInet4{Addr: localhost.As4()}); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", must(unix.Getsockname(socket)).(*unix.SockaddrInet4).Port)
}

// guards P7
func TestWhichHandshakesAreRefused(t *testing.T) {
	up, down, downWithCredential := newDestination(t).address, refusingAddress(t), refusingAddress(t)
	p := proxyFor(t, strings.Join([]string{up, down, downWithCredential, "127.0.0.2:22"}, " "))
	p.injectors[must(outbound.ParseTarget(downWithCredential, 0))] = &injector{}
	p.slots.setLimit(1) // each outcome must give its slot back
	for address, reason := range map[string]string{
		up: "", sandboxNameServer: "", down: client.DeniedUnreachable, downWithCredential: client.DeniedUnreachable,
		"127.0.0.2:22": client.DeniedAddress, "127.0.0.2:23": client.DeniedHost,
	} {
		opened, err := p.openDirect(netip.MustParseAddrPort(address))
		if (err == nil) != (reason == "") {
			t.Errorf("%s: %v", address, err)
		}
		if err == nil {
			opened.abandon()
		} else {
			wantDenial(t, p, address, reason)
		}
	}
}

const sandboxNameServer = "198.18.0.1:53"

func TestRaisedByteLimitReachesAnAttempt(t *testing.T) {
	d := newDestination(t)
	p := proxyFor(t, d.address)
	p.meter.setLimit(3)
	p.fetchTerms = func(context.Context) (terms, error) { return terms{Connections: 1, Bytes: 4}, nil }
	port := openPort(t, p)
	for _, want := range []string{"<reset>", "more<end>"} {
		task, server := port.connect(d.address), d.accept()
		_, _ = io.WriteString(server, "more")
		server.Close()
		wantRest(t, "task", task, want)
	}
	if err := p.meter.add("a.test", 0, 1, 0); err == nil {
		t.Error("the new limit does not hold")
	}
	p.readLimits()
	if err := p.meter.add("a.test", 1, 0, 0); err == nil {
		t.Error("an unchanged limit lets the attempt go on")
	}
}

// guards P7
func TestDenyingAnAddressClosesOnlyItsConnections(t *testing.T) {
	server := newDestination(t)
	name := strings.Replace(server.address, "127.0.0.1", "localhost", 1)
	p := proxyFor(t, name)
	deny := func(text string) { p.grants.replace(hostsOf(t, name), must(outbound.ParseDenyList([]string{text}))) }
	port := openPort(t, p)
	task := port.connect(name)
	accepted := server.accept()

	deny("127.0.0.2")
	must(io.WriteString(accepted, "a"))
	if _, err := task.Read(make([]byte, 1)); err != nil {
		t.Fatalf("after another address was denied: %v", err)
	}

	deny("127.0.0.0/24")
	wantRest(t, "task", task, "<reset>")
	for _, conn := range []net.Conn{port.request(name), port.send("GET http://%s/ HTTP/1.1\r\nHost: %[1]s\r\n\r\n", name)} {
		if status := statusOf(conn); status != http.StatusForbidden {
			t.Errorf("a new request got status %d", status)
		}
	}
	wantDenial(t, p, name, client.DeniedRange)
}
