package links

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"holdfast/internal/poll"
)

// withReceipts lets a path's user ask a table, as it would over another link. ended is closed once that knows of the path's end.
func withReceipts(p path) (ended <-chan struct{}) {
	table, removed := new(portTable), make(chan struct{})
	number, remove := table.add("peer", use{}, p.port)
	p.user.askReceipt = func(context.Context) (receipt, error) { return table.receipt(portKey{"peer", use{}, number}), nil }
	go func() {
		<-p.joined
		remove()
		close(removed)
	}()
	return removed
}

func awaitUndelivered(t *testing.T, c *Conn, holds func(bytes int64) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := poll.Pace{Min: time.Millisecond, Max: 10 * time.Millisecond}.Until(ctx, func() error {
		if err := c.Confirm(ctx); err != nil || holds(c.Undelivered()) {
			return err
		}
		return errors.New("not yet")
	})
	if err != nil {
		t.Fatalf("%d bytes are undelivered", c.Undelivered())
	}
}

// sendToBusyServer returns once some bytes have arrived, and the others wait behind a small receive buffer.
func sendToBusyServer(t *testing.T, p path) (size int64) {
	size = windowBytes / 2
	_ = p.server.SetReadBuffer(4 << 10)
	must(p.user.Write(make([]byte, size)))
	awaitUndelivered(t, p.user, func(bytes int64) bool { return bytes > 0 && bytes < size })
	return size
}

func TestUserLearnsWhatHasBeenDelivered(t *testing.T) {
	onBothCarriers(t, func(t *testing.T, p path) {
		withReceipts(p)
		size := sendToBusyServer(t, p)
		_ = p.server.SetReadBuffer(windowBytes)
		must(io.CopyN(io.Discard, p.server, size))
		awaitUndelivered(t, p.user, func(bytes int64) bool { return bytes == 0 })
	})
}

func TestLinkThatHasEndedStaysUntilDelivery(t *testing.T) {
	onBothCarriers(t, func(t *testing.T, p path) {
		withReceipts(p)
		_ = p.server.CloseWrite()
		wantRest(t, "user", p.user, nil, nil)
		size := sendToBusyServer(t, p)
		_ = p.user.CloseWrite()
		awaitUndelivered(t, p.user, func(int64) bool { return p.port.writeClosed.Load() })
		awaitUndelivered(t, p.user, func(bytes int64) bool { return bytes > 0 })
		_ = p.server.SetReadBuffer(windowBytes)
		wantRest(t, "server", p.server, make([]byte, size), nil)
		p.user.AwaitClose()
		if left := p.user.Undelivered(); left != 0 {
			t.Errorf("%d bytes are undelivered", left)
		}
	})
}

func TestBrokenLinkDiffersFromAServerThatLeaves(t *testing.T) {
	for _, broken := range []bool{false, true} {
		onBothCarriers(t, func(t *testing.T, p path) {
			ended := withReceipts(p)
			sendToBusyServer(t, p)
			if broken {
				p.user.stream.Close()
			} else {
				p.server.Close()
			}
			_, _ = io.Copy(io.Discard, p.user) // until the reset
			<-ended
			if got := p.user.WasBroken(t.Context()); got != broken {
				t.Errorf("WasBroken is %t, want %t", got, broken)
			}
		})
	}
}

// guards P7
func TestReceiptIsOnlyForTheUsersNode(t *testing.T) {
	table, port := new(portTable), new(Conn)
	port.written.Store(5)
	number, _ := table.add("peer", use{Name: "db"}, port)
	for key, want := range map[portKey]int64{{"peer", use{Name: "db"}, number}: 5, {"other", use{Name: "db"}, number}: 0, {"peer", use{}, number}: 0} {
		if got := table.receipt(key); got.Delivered != want {
			t.Errorf("%+v gets %+v", key, got)
		}
	}
}

func TestLinkIsBrokenIfItsNodeGivesNoReceipt(t *testing.T) {
	c := &Conn{askReceipt: func(context.Context) (receipt, error) { return receipt{}, errors.New("the node is gone") }}
	c.offered.Store(5)
	c.peerLeft.Store(true)
	if !c.WasBroken(t.Context()) {
		t.Error("bytes without a receipt count as delivered")
	}
	c.confirmed.Store(5)
	if c.WasBroken(t.Context()) {
		t.Error("bytes with a receipt count as lost")
	}
}

func TestResetLinkIsBrokenOnlyIfBytesWereLost(t *testing.T) {
	for name, c := range map[string]struct {
		receipt
		err    error
		broken bool
	}{
		"some are missing":           {receipt: receipt{Delivered: 4}, broken: true},
		"all have arrived":           {receipt: receipt{Delivered: 5}},
		"a relayed service has gone": {err: errors.Join(errors.New("no server relays the link"), errNotRelayed)},
	} {
		conn := &Conn{askReceipt: func(context.Context) (receipt, error) { return c.receipt, c.err }}
		conn.offered.Store(5)
		conn.peerLeft.Store(true)
		if got := conn.WasBroken(t.Context()); got != c.broken {
			t.Errorf("%s: broken is %t", name, got)
		}
	}
}
