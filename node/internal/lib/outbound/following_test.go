package outbound

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestTransportFollowsAWithdrawnRange(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	var current *Dialer
	transport := &FollowingTransport{Current: func() *Dialer { return current }, Build: (*Dialer).Transport}
	defer transport.CloseIdleConnections()
	for _, allow := range [][]string{{"127.0.0.1/32"}, nil, {"127.0.0.0/8"}} {
		var err error
		if current, err = New(Config{Allow: allow}); err != nil {
			t.Fatal(err)
		}
		resp, err := (&http.Client{Transport: transport}).Get(server.URL)
		if err == nil {
			resp.Body.Close() // the connection is idle now
		}
		if _, blocked := errors.AsType[*BlockedError](err); blocked != (allow == nil) || !blocked && err != nil {
			t.Errorf("with %q: %v", allow, err)
		}
	}
}
