//go:build gvisor

package guest_test

import (
	"io"
	"net"
	"strings"
	"testing"
)

// guards P7
func TestGuestSeesAPeerAsAnotherHost(t *testing.T) {
	m := newMachine(t)
	g := m.start(t, m.spec(t, `mkdir -p /www/cgi-bin; printf '#!/bin/sh\necho; echo from $REMOTE_ADDR\n' >/www/cgi-bin/who; chmod +x /www/cgi-bin/who
		httpd -h /www -p 0.0.0.0:7000; httpd -h /www -p 127.0.0.1:7001; echo >/ready; sleep 600`), "")
	awaitLines(t, g, "/ready", 1)
	expect := func(want string) func(*net.TCPConn, error) {
		return func(conn *net.TCPConn, err error) {
			t.Helper()
			check(t, err)
			defer conn.Close()
			_, err = io.WriteString(conn, "GET /cgi-bin/who HTTP/1.0\r\n\r\n")
			check(t, err)
			if got, _ := io.ReadAll(conn); !strings.Contains(string(got), want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
	expect("from 192.0.0.5")(g.DialAsPeer(t.Context(), 7000))
	expect("from 127.0.0.1")(g.DialAsPeer(t.Context(), 7001))
	expect("from 127.0.0.1")(g.Dial(t.Context(), 7000))
	for _, port := range []uint16{1, 7002} { // the agent's, and a closed one
		if conn, err := g.DialAsPeer(t.Context(), port); err == nil {
			conn.Close()
			t.Errorf("a peer reaches port %d", port)
		}
	}
}
