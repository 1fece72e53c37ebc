package outbound

import (
	"net/http"
	"sync"
)

// FollowingTransport sends each request through the dialer that is current then, so that it outlasts a reload of the node.
type FollowingTransport struct {
	Current func() *Dialer
	Build   func(*Dialer) *http.Transport

	mu        sync.Mutex
	dialer    *Dialer
	transport *http.Transport
}

// RoundTrip reuses no connection that an earlier dialer has made.
func (t *FollowingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	return t.latest().RoundTrip(req)
}

// CloseIdleConnections is that of http.Transport.
func (t *FollowingTransport) CloseIdleConnections() { t.latest().CloseIdleConnections() }

func (t *FollowingTransport) latest() *http.Transport {
	t.mu.Lock()
	defer t.mu.Unlock()
	if dialer := t.Current(); dialer != t.dialer {
		if t.transport != nil {
			t.transport.CloseIdleConnections()
		}
		t.dialer, t.transport = dialer, t.Build(dialer)
	}
	return t.transport
}
