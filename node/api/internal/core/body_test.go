package core

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"
)

// deadlines is a connection that keeps its read deadline.
type deadlines struct {
	http.ResponseWriter
	last time.Time
}

func (d *deadlines) SetReadDeadline(t time.Time) error { d.last = t; return nil }

// A handler ends its reader's read by a deadline. If the reader is just about to read,
// its own deadline must not come after it: the handler would wait for the caller.
func TestEndedReaderSetsNoDeadline(t *testing.T) {
	w := &deadlines{ResponseWriter: httptest.NewRecorder()}
	r := &IdleReader{Idle: time.Minute, now: time.Now, c: &Call{
		W: &Response{ResponseWriter: w, Controller: http.NewResponseController(w)},
		R: httptest.NewRequest(http.MethodPost, "/", io.LimitReader(strings.NewReader("abc"), 3)),
	}}
	b := make([]byte, 1)
	if n, err := r.Read(b); n != 1 || err != nil || !w.last.After(time.Now()) {
		t.Fatalf("%d %v, deadline %v", n, err, w.last)
	}
	r.End()
	if n, err := r.Read(b); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) || w.last.After(time.Now()) {
		t.Fatalf("after the end: %d %v, deadline %v", n, err, w.last)
	}
	if r.Silent(os.ErrDeadlineExceeded) {
		t.Error("an ended body counts as a silent one")
	}
}
