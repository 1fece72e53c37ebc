package rpc

import (
	"bytes"
	"context"
	"errors"
	"math"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/internal/stall"
)

// trickle reads 4 KiB a second.
type trickle struct{ net.Conn }

func (c trickle) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 4<<10)])
	time.Sleep(time.Duration(n) * time.Second / (4 << 10))
	return n, err
}

func overSlowLink(serve func(net.Conn)) *Client {
	return &Client{Open: func(context.Context, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go serve(trickle{theirs})
		return trickle{ours}, nil
	}}
}

func mirrorServer() *Server {
	s := NewServer(hclog.NewNullLogger())
	s.Handle("mirror", func(_ context.Context, _ string, body []byte) (any, error) {
		var data []byte
		err := Decode(body, &data)
		return data, err
	})
	return s
}

var megabyte = bytes.Repeat([]byte("holdfast"), 1<<17)

func TestTransferOutlastsItsWaitAndASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mirrorServer()
		began := time.Now()
		s.Admit = func(ctx context.Context, _ string, load Load) (func(), error) {
			if load.Namespace != "team" || load.Bytes < int64(len(megabyte)) {
				t.Errorf("the turn is for %+v", load)
			}
			defer stall.Pause(ctx)()
			time.Sleep(time.Hour)
			return func() {}, nil
		}
		early := 0
		moved := func(sent, _ int) {
			if time.Since(began) < time.Hour {
				early += sent
			}
		}
		c := overSlowLink(func(conn net.Conn) { s.ServeStream(t.Context(), "peer", conn) })
		var got []byte
		err := c.Transfer(t.Context(), "n", Transfer{Method: "mirror", Load: Load{Namespace: "team"}, Request: megabyte, Response: &got, Moved: moved})
		if err != nil || !bytes.Equal(got, megabyte) {
			t.Errorf("got %d bytes, %v", len(got), err)
		}
		if early > 100 {
			t.Errorf("%d bytes were sent before their turn", early)
		}
	})
}

func TestTransferEndsWhenItsHandlerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(hclog.NewNullLogger())
		s.Handle("hang", func(context.Context, string, []byte) (any, error) {
			<-t.Context().Done() // like a disk, it ignores its own context
			return nil, nil
		})
		c := overSlowLink(func(conn net.Conn) { s.ServeStream(t.Context(), "peer", conn) })
		began := time.Now()
		err := c.Transfer(t.Context(), "n", Transfer{Method: "hang"})
		if took := time.Since(began); !errors.Is(err, stall.ErrStalled) || took > handlerTimeout+silenceTimeout+time.Second {
			t.Errorf("got %v after %v", err, took)
		}
	})
}

func TestTransferReturnsTheRefusalOfItsMethod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := overSlowLink(func(conn net.Conn) { mirrorServer().ServeStream(t.Context(), "peer", conn) })
		for _, request := range [][]byte{megabyte[:10], megabyte} {
			err := c.Transfer(t.Context(), "n", Transfer{Method: "nothing", Request: request})
			if refusal, ok := errors.AsType[*Error](err); !ok || refusal.Code != CodeNotFound {
				t.Errorf("with %d bytes: %v", len(request), err)
			}
		}
	})
}

func TestLargeCallOfAReleasedNodeMayBeSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := overSlowLink(func(conn net.Conn) { mirrorServer().ServeStream(t.Context(), "peer", conn) })
		var got []byte
		if err := c.Call(t.Context(), "n", "mirror", megabyte, &got); err != nil || !bytes.Equal(got, megabyte) {
			t.Errorf("got %d bytes, %v", len(got), err)
		}
	})
}

// overwritten is a response whose buffer gets another use at once.
type overwritten []byte

func (b overwritten) Recycle() { clear(b) }

func TestResponseIsRecycledOnceEncodedWhateverLoadWasAnnounced(t *testing.T) {
	for _, announced := range []int64{math.MinInt64, 0, 100, int64(len(megabyte)), math.MaxInt64} {
		synctest.Test(t, func(t *testing.T) {
			response := overwritten(bytes.Clone(megabyte))
			s := NewServer(hclog.NewNullLogger())
			s.Handle("get", func(context.Context, string, []byte) (any, error) { return response, nil })
			c := overSlowLink(func(conn net.Conn) { s.ServeStream(t.Context(), "peer", conn) })
			var got []byte
			err := c.Transfer(t.Context(), "n", Transfer{Method: "get", Load: Load{Bytes: announced}, Response: &got})
			if err != nil || !bytes.Equal(got, megabyte) || response[0] != 0 {
				t.Errorf("a load of %d: got %d bytes, %v; recycled: %t", announced, len(got), err, response[0] == 0)
			}
		})
	}
}
