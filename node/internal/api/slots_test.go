package api

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"holdfast/client"
	"holdfast/internal/poll"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/lib/share"
)

// unread is a caller that takes no byte of his answer until he is let go.
type unread struct {
	discard
	asked chan struct{}
	end   chan struct{}
}

func (u *unread) Write(b []byte) (int, error) {
	u.asked <- struct{}{}
	<-u.end
	return len(b), nil
}

// guards P10: strangers who ask for the description and do not read it take no room
// from others, and none at all from whoever watches the node.
func TestUnreadDocuments(t *testing.T) {
	h := newHarness(t, func(c *setup) { c.Limits.InFlight = 1 })
	asked, end := make(chan struct{}), make(chan struct{})
	var strangers sync.WaitGroup
	for range core.DocumentsInFlight {
		strangers.Go(func() {
			u := &unread{discard{header: http.Header{}}, asked, end}
			h.handler.ServeHTTP(u, httptest.NewRequest("GET", "/openapi.json", nil))
		})
		<-asked
	}
	h.do("GET", "/openapi.json", "", "").problem(t, 429, client.CodeOverloaded)
	if a := h.do("GET", "/v1/cluster", "ann:viewer", ""); a.status != 200 {
		t.Errorf("a request with a token: %d %s", a.status, a.body)
	}
	h.idle()
	busy, _ := h.handler.core.Short.Enter()
	if a := h.do("GET", "/healthz", "", ""); a.status != 200 {
		t.Errorf("whoever watches a busy node: %d %s", a.status, a.body)
	}
	h.do("GET", "/v1/cluster", "ann:viewer", "").problem(t, 429, client.CodeOverloaded)
	busy.Leave()
	close(end)
	strangers.Wait()
	if a := h.do("GET", "/openapi.json", "", ""); a.status != 200 {
		t.Errorf("after them: %d", a.status)
	}
}

// guards P10: one principal cannot take all the room of a kind.
func TestOnePrincipalHasAShare(t *testing.T) {
	h := newHarness(t, func(c *setup) { c.Limits.InFlight, c.Limits.LongInFlight = 8, 8 })
	h.do("POST", "/v1/tasks", "ann:submitter", echo)
	h.idle()
	var waits sync.WaitGroup
	for range 2 {
		waits.Go(func() { h.do("GET", "/v1/tasks/t1/wait?timeout=1m", "ann:viewer", "") })
	}
	poll.True(t, "two waits", func() bool { return h.backend.watching(1) == 2 })
	h.do("GET", "/v1/tasks/t1/wait?timeout=1m", "ann:viewer", "").problem(t, 429, client.CodeOverloaded)
	waits.Go(func() { h.do("GET", "/v1/tasks/t1/wait?timeout=1m", "bob:viewer", "") })
	poll.True(t, "another principal's", func() bool { return h.backend.watching(1) == 3 })
	h.do("POST", "/v1/tasks/t1/cancel", "ann:operator", "")
	waits.Wait()
	h.idle()

	s := h.handler
	var held []core.Slot
	for range 2 {
		one, _ := s.core.Short.Enter()
		if p := one.Own("token:ann", share.Claim{Namespace: "token:ann"}); p != nil {
			t.Fatal(p)
		}
		held = append(held, one)
	}
	h.do("GET", "/v1/cluster", "ann:viewer", "").problem(t, 429, client.CodeOverloaded)
	if a := h.do("GET", "/v1/cluster", "bob:viewer", ""); a.status != 200 {
		t.Errorf("another principal: %d %s", a.status, a.body)
	}
	for i := range held {
		held[i].Leave()
		held[i].Leave() // twice is once
	}
	if a := h.do("GET", "/v1/cluster", "ann:viewer", ""); a.status != 200 {
		t.Errorf("after them: %d %s", a.status, a.body)
	}
	h.idle()
}

// idle waits until every slot is free: a caller has his answer before that.
func (h *harness) idle() {
	h.t.Helper()
	s := h.handler
	poll.True(h.t, "free slots", func() bool {
		return s.core.Short.Idle() && s.core.Long.Idle()
	})
}
