package node

import (
	"net"
	"testing"
	"time"

	"holdfast/transport"
)

func TestBusyWhileEntriesAreApplied(t *testing.T) {
	applied, now := uint64(7), time.Unix(100, 0)
	busy := busyWhile(func() uint64 { return applied }, func() time.Time { return now })
	if !busy() {
		t.Error("an entry was just seen for the first time")
	}
	now = now.Add(busySpan)
	if busy() {
		t.Error("nothing was applied for the whole span")
	}
	applied++
	if !busy() {
		t.Error("an entry was applied")
	}
}

func TestNameIsNotProbedWithoutAConnection(t *testing.T) {
	mux, err := transport.Listen(transport.Config{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = mux.Close() }()
	_, port, _ := net.SplitHostPort(mux.Addr().String())
	for host, want := range map[string]bool{"127.0.0.1": true, "localhost": false} {
		conn, err := dialProbe(mux, net.JoinHostPort(host, port))
		if err == nil {
			_ = conn.Close()
		}
		if probed := err == nil; probed != want {
			t.Errorf("%s: probed is %t: %v", host, probed, err)
		}
	}
}
