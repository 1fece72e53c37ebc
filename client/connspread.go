package client

import (
	"io"
	"net/http"
	"sync"
)

// streamsPerPool keeps part of an HTTP/2 connection's flow-control window free. A server accepts
// 4 MiB of unread data on a connection, and 1 MiB for each request. Four requests whose
// input a sandbox does not read would therefore block every other request on their connection.
const streamsPerPool = 3

// spreadingTransport spreads the requests with a streamed body over several connections.
// net/http cannot be told which connection to use, so each has a pool of its own.
// All other requests use the first pool.
type spreadingTransport struct {
	template *http.Transport // never used for requests
	first    *watchingTransport

	mu    sync.Mutex
	pools []*streamPool
}

type streamPool struct {
	*watchingTransport
	streams int // guarded by spreadingTransport.mu
}

// spreadStreams takes over a transport that has not been used.
func spreadStreams(template *http.Transport) *spreadingTransport {
	first := watchSilence(template.Clone())
	return &spreadingTransport{template: template, first: first, pools: []*streamPool{{watchingTransport: first}}}
}

func (t *spreadingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.ContentLength >= 0 {
		return t.first.RoundTrip(req)
	}
	pool := t.acquire()
	release := sync.OnceFunc(func() { t.release(pool) })
	resp, err := pool.RoundTrip(req)
	if err != nil {
		release()
		return nil, err
	}
	resp.Body = releasingBody{resp.Body, release}
	return resp, nil
}

// acquire prefers the earliest pools, so that the connections of later ones become idle and close.
func (t *spreadingTransport) acquire() *streamPool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, pool := range t.pools {
		if pool.streams < streamsPerPool {
			pool.streams++
			return pool
		}
	}
	pool := &streamPool{watchingTransport: watchSilence(t.template.Clone()), streams: 1}
	t.pools = append(t.pools, pool)
	return pool
}

func (t *spreadingTransport) release(pool *streamPool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	pool.streams--
}

func (t *spreadingTransport) CloseIdleConnections() {
	t.mu.Lock()
	pools := t.pools
	t.mu.Unlock()
	for _, pool := range pools {
		pool.CloseIdleConnections()
	}
}

// releasingBody is the body of a response that holds something until it is closed.
type releasingBody struct {
	io.ReadCloser
	release func()
}

func (b releasingBody) Close() error {
	defer b.release()
	return b.ReadCloser.Close()
}
