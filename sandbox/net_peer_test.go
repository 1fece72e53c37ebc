package sandbox

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/netns"
)

// guards P7
func TestServerSeesAPeerAsAnotherHost(t *testing.T) {
	for _, withGateway := range []bool{false, true} {
		s := idleSandbox(t, testRuntime(t, 0), Limits{})
		if withGateway {
			g, err := s.OpenGateway()
			mustDo(t, err)
			greet(t, g)
		}
		if _, err := s.DialAsPeer(t.Context(), 80); !errors.Is(err, unix.ECONNREFUSED) {
			t.Errorf("without a server: %v", err)
		}
		ns, err := s.openOfInit("ns/net", os.O_RDONLY)
		mustDo(t, err)
		defer ns.Close()
		for i, c := range []struct {
			network, address string
			seesLocalhost    bool
		}{
			{"tcp4", "0.0.0.0", false},
			{"tcp", "", false},
			{"tcp6", "[::]", false},
			{"tcp4", "127.0.0.1", true},
			{"tcp6", "[::1]", true},
		} {
			port := uint16(8000 + i)
			var listener net.Listener
			err := netns.Do(ns, func() (err error) {
				listener, err = net.Listen(c.network, fmt.Sprint(c.address, ":", port))
				return err
			})
			if err != nil && c.network == "tcp6" {
				t.Logf("this host lacks IPv6: %v", err)
				continue
			}
			mustDo(t, err)
			defer listener.Close()
			go tellSources(listener)
			if from := sourceSeen(t)(s.DialAsPeer(t.Context(), port)); from.IsLoopback() != c.seesLocalhost {
				t.Errorf("%+v, gateway %v: a peer comes from %s", c, withGateway, from)
			}
			if from := sourceSeen(t)(s.Dial(t.Context(), port)); !from.IsLoopback() {
				t.Errorf("%+v, gateway %v: the owner comes from %s", c, withGateway, from)
			}
		}
	}
}

func tellSources(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		fmt.Fprint(conn, conn.RemoteAddr())
		conn.Close()
	}
}

func sourceSeen(t *testing.T) func(*net.TCPConn, error) netip.Addr {
	return func(conn *net.TCPConn, err error) netip.Addr {
		t.Helper()
		mustDo(t, err)
		defer conn.Close()
		text, err := io.ReadAll(conn)
		mustDo(t, err)
		source, err := netip.ParseAddrPort(string(text))
		mustDo(t, err)
		return source.Addr()
	}
}

func TestPeerGetsLocalhostOnlyFromAServerThatRefusesOthers(t *testing.T) {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	mustDo(t, err)
	defer listener.Close()
	for name, c := range map[string]struct {
		peerErrors    []error
		getsLocalhost bool
	}{
		"on loopback alone":      {[]error{unix.ECONNREFUSED, unix.ECONNREFUSED}, true},
		"it starts in between":   {[]error{unix.ECONNREFUSED, nil}, false},
		"its backlog is full":    {[]error{unix.ETIMEDOUT}, false},
		"it starts, and is full": {[]error{unix.ECONNREFUSED, unix.ETIMEDOUT}, false},
	} {
		local, err := net.DialTCP("tcp4", nil, listener.Addr().(*net.TCPAddr))
		mustDo(t, err)
		defer local.Close()
		fromPeer := func() (*net.TCPConn, error) {
			err := c.peerErrors[0]
			c.peerErrors = c.peerErrors[1:]
			return nil, err
		}
		got, _ := preferPeer(fromPeer, func() (*net.TCPConn, error) { return local, nil })
		if (got == local) != c.getsLocalhost {
			t.Errorf("%s: it gets localhost: %v", name, got == local)
		}
	}
}
