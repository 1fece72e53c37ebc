package client

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// sessionServer accepts the token "good", refreshes any session, and keeps what it was sent.
type sessionServer struct {
	reason string // of its refusals

	mu        sync.Mutex
	presented []string
	refreshes []time.Time
}

func (s *sessionServer) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := httptest.NewRecorder()
	token := r.Header.Get("Authorization")
	if r.URL.Path == "/v1/auth/refresh" {
		s.refreshes = append(s.refreshes, time.Now())
		err := json.NewEncoder(w).Encode(LoginResult{AccessToken: fmt.Sprint("access", len(s.refreshes)), RefreshToken: "next", ExpiresIn: 600})
		return w.Result(), err
	}
	s.presented = append(s.presented, token)
	if token != "Bearer good" {
		w.WriteHeader(http.StatusUnauthorized)
		err := json.NewEncoder(w).Encode(Problem{Type: ProblemPrefix + CodeUnauthenticated, Title: "no", Reason: s.reason})
		return w.Result(), err
	}
	_, err := io.WriteString(w, "{}")
	return w.Result(), err
}

func (s *sessionServer) client(t *testing.T, cfg Config) *Client {
	cfg.Addrs = []string{"server:1"}
	c, err := NewWithTransport(cfg, s)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func tokensOf(access string) SessionTokens {
	return (&LoginResult{AccessToken: access, RefreshToken: "refresh", ExpiresIn: 600}).Tokens()
}

func TestOpenResponseKeepsItsSessionAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sessionServer{}
		c := s.client(t, Config{Session: NewSession(tokensOf("good"), nil)})
		last := time.Now()
		var bodies []io.Closer
		for range 3 {
			resp, err := c.open(t.Context(), "server:1", request{method: http.MethodGet, path: "/v1/stream"})
			if err != nil {
				t.Fatal(err)
			}
			bodies = append(bodies, resp.Body)
		}
		time.Sleep(time.Hour - time.Second)
		for _, body := range bodies {
			_ = body.Close()
		}
		time.Sleep(time.Hour)
		if len(s.refreshes) != 9 {
			t.Fatalf("%d refreshes, want one every 6 minutes while a response is open", len(s.refreshes))
		}
		for _, at := range s.refreshes {
			if pause := at.Sub(last); pause > 7*time.Minute {
				t.Errorf("the session was idle for %v", pause)
			}
			last = at
		}
	})
}

func TestRefusedRequestIsRepeatedWithANewerCredential(t *testing.T) {
	signedIn := func(stored string) Config {
		return Config{Session: NewSession(tokensOf("old"), func(_ context.Context, update func(*SessionTokens) error) error {
			return update(new(tokensOf(stored)))
		})}
	}
	withFile := func(stored string) Config {
		return Config{Token: "old", CurrentToken: func(_ context.Context, rejected string) string {
			if rejected == "" {
				return "old"
			}
			return stored
		}}
	}
	for name, config := range map[string]func(string) Config{"session": signedIn, "token": withFile} {
		for _, c := range []struct {
			what, method, path, reason, stored string
			repeated                           bool
		}{
			{"a change", http.MethodPost, "/v1/mcp", "", "good", true},
			{"a wait", http.MethodGet, "/v1/tasks/t1/wait", ReasonAccessEnded, "good", true},
			{"a change that had begun", http.MethodPost, "/v1/mcp", ReasonAccessEnded, "good", false},
			{"a sign-out", http.MethodPost, "/v1/auth/logout", "", "good", false},
			{"nothing newer", http.MethodGet, "/v1/tasks", "", "old", false},
		} {
			s := &sessionServer{reason: c.reason}
			err := s.client(t, config(c.stored)).unary(t.Context(), "test", request{method: c.method, path: c.path}, []byte("{}"), nil, time.Minute)
			want := []string{"Bearer old"}
			if c.repeated {
				want = append(want, "Bearer good")
			}
			if !slices.Equal(s.presented, want) || IsUnauthenticated(err) == c.repeated || len(s.refreshes) > 0 {
				t.Errorf("%s, %s: sent %q and %d refreshes, got %v", name, c.what, s.presented, len(s.refreshes), err)
			}
		}
	}
}
