package bucket

import (
	"context"
	"io"
	"net/http"
	"time"

	"holdfast/internal/stall"
)

// stallTimeout ends a request in which no byte moves.
const stallTimeout = 2 * time.Minute

// watchedTransport ends requests that have stalled, and reports the progress of the others
// to their callers' watchdogs.
type watchedTransport struct{ next http.RoundTripper }

func (t watchedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := stall.Watch(req.Context(), stallTimeout)
	req = req.WithContext(ctx)
	if req.Body != nil && req.Body != http.NoBody {
		req.Body = struct {
			io.Reader
			io.Closer
		}{stall.Reader(ctx, req.Body), req.Body}
	}
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		cancel()
		return nil, stall.Explain(ctx, err)
	}
	resp.Body = &watchedBody{body: resp.Body, ctx: ctx, cancel: cancel, resume: stall.Pause(ctx)}
	return resp, nil
}

// watchedBody has its watchdog run only during a Read, because its reader may be the slow one.
type watchedBody struct {
	body   io.ReadCloser
	ctx    context.Context
	cancel context.CancelFunc
	resume func()
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.resume()
	n, err := b.body.Read(p)
	if err == nil {
		b.resume = stall.Pause(b.ctx)
	}
	return n, stall.Explain(b.ctx, err)
}

func (b *watchedBody) Close() error {
	defer b.cancel()
	b.resume()
	return b.body.Close()
}
