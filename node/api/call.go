package api

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/share"
)

// call is what the rooms of one request share. The request's own goroutine
// owns it.
type call struct {
	*pipeline.Caller // as of the start of the request

	id      uint64 // of this process's requests, for the log
	started time.Time
	op      *opState
	target  string         // for the audit
	framing string         // of a preview; see previewFraming
	buffers *share.Account // once it is authorized
	slot    slot           // among the short or the long requests
	w       *response
	r       *http.Request

	// reach is where the objects of a long request are, which its rechecks read.
	reach atomic.Pointer[string]
}

// route is the resource on which a request is authorized before its handler runs,
// and again while a long one does.
func (c *call) route() pipeline.Resource {
	r := pipeline.Resource{Name: c.r.URL.Path}
	if c.Requested != "" {
		r.Name += "?namespace=" + c.Requested
	}
	if reach := c.reach.Load(); reach != nil {
		r.Namespace = *reach
	}
	return r
}

type callKey struct{}

func withCall(ctx context.Context, c *call) context.Context {
	return context.WithValue(ctx, callKey{}, c)
}

// callOf never fails: the outer handler puts a call into every request.
func callOf(ctx context.Context) *call { return ctx.Value(callKey{}).(*call) }

// response remembers what was sent and gives each write its own deadline: a
// client that does not read ends its request, not the node's patience.
type response struct {
	http.ResponseWriter
	rc      *http.ResponseController
	now     func() time.Time
	timeout time.Duration
	status  int
	failed  bool // a write failed: the caller is gone
}

// Unwrap is for http.ResponseController.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader remembers the status. The first one counts: serve sets one after
// an operation that has written its own answer.
func (w *response) WriteHeader(status int) {
	if w.status != 0 {
		return
	}
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

func (w *response) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	w.extend()
	n, err := w.ResponseWriter.Write(b)
	w.failed = w.failed || err != nil
	return n, err
}

// begin starts an answer that the operation writes itself.
func (w *response) begin(contentType string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(http.StatusOK)
}

// Flush sends what is buffered. No deadline stays behind: HTTP/2 would end a
// stream at it that has nothing to say yet.
func (w *response) Flush() error {
	w.extend()
	if err := w.rc.Flush(); err != nil {
		return err
	}
	_ = w.rc.SetWriteDeadline(time.Time{}) // see extend
	return nil
}

// extend moves the deadline. A server without deadlines (HTTP/3, a test's
// recorder) refuses, and then bounds its clients in its own way.
func (w *response) extend() { _ = w.rc.SetWriteDeadline(w.now().Add(w.timeout)) }
