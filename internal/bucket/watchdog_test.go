package bucket

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/stall"
)

// dripping responds with one byte after each pause, and then hangs.
type dripping []time.Duration

func (pauses dripping) RoundTrip(req *http.Request) (*http.Response, error) {
	body, feed := io.Pipe()
	context.AfterFunc(req.Context(), func() { feed.CloseWithError(context.Canceled) })
	go func() {
		for _, pause := range pauses {
			time.Sleep(pause)
			_, _ = feed.Write([]byte{1})
		}
	}()
	return &http.Response{Body: body}, nil
}

func TestResponseEndsOnlyWhenTheServiceStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := dripping{0, stallTimeout - time.Second, stallTimeout - time.Second}
		resp, err := watchedTransport{service}.RoundTrip(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		time.Sleep(time.Hour) // the reader is busy elsewhere
		if got, err := io.ReadAll(resp.Body); len(got) != len(service) || !errors.Is(err, stall.ErrStalled) {
			t.Errorf("got %d bytes, %v", len(got), err)
		}
	})
}
