package api

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
)

// guards P8: the record of a change says no more than this node knows of it.
func TestUnknownOutcomeIsRecordedAsSuch(t *testing.T) {
	h := newHarness(t, nil)
	h.backend.mu.Lock()
	h.backend.hold = make(chan struct{})
	h.backend.mu.Unlock()
	ctx, leave := context.WithCancel(t.Context())
	r, err := http.NewRequestWithContext(ctx, "POST", h.server.URL+"/v1/tasks", strings.NewReader(echo))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer ann:submitter")
	r.Header.Set("Content-Type", "application/json")
	gone := make(chan error, 1)
	go func() {
		resp, err := h.http2.Do(r)
		if err == nil {
			resp.Body.Close()
		}
		gone <- err
	}()
	poll.True(t, "the request", func() bool {
		h.audit.mu.Lock()
		defer h.audit.mu.Unlock()
		return h.audit.pending == 1
	})
	leave()
	if err := <-gone; err == nil {
		t.Fatal("the caller did not go away")
	}
	poll.True(t, "the record", func() bool { return slices.Equal(h.audit.all(), []string{"token:ann submit-task  unknown"}) })
}

// A task whose new state cannot be shown yet is cancelled all the same.
func TestCancelThatCannotBeShown(t *testing.T) {
	h := newHarness(t, nil)
	h.do("POST", "/v1/tasks", "ann:submitter", echo)
	h.backend.mu.Lock()
	h.backend.barrier = func(context.Context, ReadOptions) (ReadInfo, error) { return ReadInfo{}, ErrNoLeader }
	h.backend.mu.Unlock()
	h.do("POST", "/v1/tasks/t1/cancel", "ann:operator", "").problem(t, 503, client.CodeUnavailable)
	if all := h.audit.all(); all[len(all)-1] != "token:ann cancel-task t1 ok" {
		t.Errorf("%q", all)
	}
}

func TestFastUnknownOutcome(t *testing.T) {
	h := newFastHarness(t, nil)
	h.backend.fail = func(fsm.CommandType) error { return ErrUnknownOutcome }
	p := h.login("ann:submitter")
	if a := p.ask(p.request("", run("true"))); a.Code == 0 {
		t.Errorf("%+v", a)
	}
	poll.True(t, "the record", func() bool { return slices.Equal(h.audit.all(), []string{"token:ann submit-task 1 request unknown"}) })
}
