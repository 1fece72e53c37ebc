package api

import (
	"net"
	"sync/atomic"
	"testing"

	"holdfast/internal/frames"
)

// introduced is a connection that hears when its client is no stranger any more.
type introduced struct {
	net.Conn
	yes atomic.Bool
}

func (c *introduced) Authenticated() { c.yes.Store(true) }

func TestFastStranger(t *testing.T) {
	h := newFastHarness(t, nil)
	for token, want := range map[string]bool{"nonsense": false, "ann:viewer": false, "ann:submitter": true} {
		here, there := net.Pipe()
		conn := &introduced{Conn: there}
		p := h.serve(here, conn)
		p.send(frames.Hello{Version: frames.Version, Token: token})
		var w frames.Welcome
		p.read(&w)
		if want {
			p.ask(p.request("", run("true"))) // the session goes on
		} else {
			_ = p.wait()
		}
		if got := conn.yes.Load(); got != want {
			t.Errorf("%s: authenticated %v, want %v", token, got, want)
		}
	}
}
