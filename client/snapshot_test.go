package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

// The report of a second restore would hide what the first one brought back.
func TestOnlyRestoresWithoutEffectAreRepeated(t *testing.T) {
	const again, unknown, refused = "again", "unknown", "refused"
	for _, tt := range []struct {
		name   string
		sent   bool
		status int // of the first answer; 0 if the connection broke
		reason string
		want   string
	}{
		{"not connected", false, 0, "", again},
		{"no answer", true, 0, "", unknown},
		{"no leader", true, 503, ReasonNoLeader, again},
		{"no audit log", true, 503, ReasonNoEffect, again},
		{"no answer from the leader", true, 503, "", unknown},
		{"overloaded", true, 429, "", again},
		{"a node's own fault", true, 500, "", unknown},
		{"no snapshot", true, 422, "", refused},
	} {
		requests := 0
		f := roundTrip(func(r *http.Request) (*http.Response, error) {
			if requests++; requests > 1 {
				return &http.Response{StatusCode: 204, Body: http.NoBody}, nil
			}
			if tt.sent {
				if b, err := io.ReadAll(r.Body); string(b) != "portable" || err != nil {
					t.Errorf("%s: sent %q, %v", tt.name, b, err)
				}
			}
			if tt.status == 0 {
				return nil, errors.New("connection reset")
			}
			body := fmt.Sprintf(`{"title":"no","reason":%q}`, tt.reason)
			return &http.Response{StatusCode: tt.status, Body: io.NopCloser(strings.NewReader(body))}, nil
		})
		c, err := New(Config{Addrs: []string{"a:1", "b:1"}, CAPin: "unused", transport: f, Retry: Retries{MinBackoff: 1}})
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.SnapshotRestore(t.Context(), strings.NewReader("portable"))
		got := refused
		switch {
		case err == nil && requests == 2:
			got = again
		case err != nil && strings.Contains(err.Error(), "The outcome is unknown"):
			got = unknown
		}
		if got != tt.want || got != again && requests != 1 {
			t.Errorf("%s: %s after %d requests, want %s: %v", tt.name, got, requests, tt.want, err)
		}
	}
}

func TestSaveWithoutALeaderAsksEachNodeOnceAndSuggestsAnExport(t *testing.T) {
	requests := 0
	f := roundTrip(func(*http.Request) (*http.Response, error) {
		requests++
		body := fmt.Sprintf(`{"title":"no","detail":"in any words","reason":%q}`, ReasonNoLeader)
		return &http.Response{StatusCode: 503, Body: io.NopCloser(strings.NewReader(body))}, nil
	})
	c, err := New(Config{Addrs: []string{"a:1", "b:1"}, CAPin: "unused", transport: f, Retry: Retries{MinBackoff: 1}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.SnapshotSave(t.Context(), io.Discard)
	if requests != 2 || !strings.Contains(fmt.Sprint(err), "snapshot export") {
		t.Errorf("after %d requests: %v", requests, err)
	}
}
