package client

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// crowdedServer refuses some requests for its load, and then reads one byte a minute.
type crowdedServer struct{ refusals int }

func (s *crowdedServer) RoundTrip(r *http.Request) (*http.Response, error) {
	if s.refusals > 0 {
		s.refusals--
		problem := `{"type":"` + ProblemPrefix + CodeOverloaded + `","title":"busy"}`
		return &http.Response{StatusCode: http.StatusTooManyRequests, Body: io.NopCloser(strings.NewReader(problem))}, nil
	}
	for r.Context().Err() == nil {
		time.Sleep(time.Minute)
		if _, err := r.Body.Read(make([]byte, 1)); err == io.EOF {
			return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
		}
	}
	return nil, context.Cause(r.Context())
}

func TestChunkWaitsItsTurnAndTakesItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := New(Config{UnixSocket: "unused", transport: &crowdedServer{refusals: 10 * DefaultAttempts}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Storage(t.Context()); !HasCode(err, CodeOverloaded) {
			t.Errorf("another request gave %v", err)
		}
		if err := c.RestoreChunk(t.Context(), StoredChunk{Namespace: "team", Digest: "d"}, make([]byte, 60)); err != nil {
			t.Error(err)
		}
	})
}
