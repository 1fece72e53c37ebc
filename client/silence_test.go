package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// cutLink is a listener whose connections, like TCP's, deliver after an outage what was sent during it.
type cutLink struct {
	conns chan net.Conn
	back  atomic.Int64 // when the outage ends, in Unix ns
}

func (l *cutLink) cut(d time.Duration) { l.back.Store(time.Now().Add(d).UnixNano()) }
func (l *cutLink) left() time.Duration { return time.Until(time.Unix(0, l.back.Load())) }
func (l *cutLink) Addr() net.Addr      { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

func (l *cutLink) Close() error {
	l.conns <- nil
	return nil
}

func (l *cutLink) Accept() (net.Conn, error) {
	if conn := <-l.conns; conn != nil {
		return conn, nil
	}
	return nil, net.ErrClosed
}

var errLinkCut = errors.New("no route")

func (l *cutLink) dial(context.Context, string, string) (net.Conn, error) {
	if l.left() > 0 {
		return nil, errLinkCut
	}
	client, near := net.Pipe()
	far, server := net.Pipe()
	go l.carry(far, near)
	go l.carry(near, far)
	l.conns <- server
	return client, nil
}

func (l *cutLink) carry(to, from net.Conn) {
	queue := make(chan []byte, 1000)
	defer close(queue)
	go func() {
		defer to.Close()
		for b := range queue {
			time.Sleep(l.left())
			_, _ = to.Write(b)
		}
	}()
	for {
		b := make([]byte, 4096)
		n, err := from.Read(b)
		if err != nil {
			return
		}
		queue <- b[:n]
	}
}

// behindCutLink returns a client of a server whose commands take ten seconds.
func behindCutLink(t *testing.T) (*Client, *cutLink) {
	link := &cutLink{conns: make(chan net.Conn, 8)}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		streamed := r.Header.Get("Content-Type") == "application/x-ndjson"
		if streamed {
			_, _ = io.WriteString(w, "{}\n")
			w.(http.Flusher).Flush()
		}
		time.Sleep(10 * time.Second)
		_, _ = io.WriteString(w, `{"exit_code": 7, "result": {"exit_code": 7}}`)
	})
	server := &httptest.Server{Listener: link, Config: &http.Server{Handler: handler}, EnableHTTP2: true}
	server.StartTLS()
	cfg := Config{Addrs: []string{link.Addr().String()}, CAPin: pinPrefix + strings.Repeat("0", 64), NoProxy: true, Retry: Retries{Attempts: 1}, Timeout: time.Hour}
	transport, err := newTransport(cfg)
	if err != nil {
		t.Fatal(err)
	}
	transport.DialContext, transport.TLSClientConfig = link.dial, &tls.Config{InsecureSkipVerify: true}
	cfg.transport = spreadStreams(transport)
	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		time.Sleep(2 * time.Hour) // for the outage's end, and that of idle connections
		server.Close()
	})
	return c, link
}

func TestCommandOutlastsAnOutageWhileRequestsFail(t *testing.T) {
	for _, streams := range []*ExecStreams{nil, {}} {
		synctest.Test(t, func(t *testing.T) {
			c, link := behindCutLink(t)
			go func() {
				time.Sleep(time.Second)
				link.cut(time.Minute)
				began := time.Now()
				if _, err := c.ReadWorkspaceFile(t.Context(), "dev", "f"); !errors.Is(err, errSilent) || time.Since(began) > silenceTimeout {
					t.Errorf("a new request on the session's connection ended after %v with %v", time.Since(began), err)
				}
				if _, err := c.Clock(t.Context()); !errors.Is(err, errLinkCut) {
					t.Errorf("the next request did not dial: %v", err)
				}
			}()
			if result, err := c.ExecWorkspace(t.Context(), "dev", ExecRequest{}, streams); err != nil || result.ExitCode != 7 {
				t.Errorf("the command gave %+v, %v", result, err)
			}
		})
	}
}

func TestSilenceIsBounded(t *testing.T) {
	for limit, call := range map[time.Duration]func(context.Context, *Client) (any, error){
		silenceTimeout:            func(ctx context.Context, c *Client) (any, error) { return c.Clock(ctx) },
		pingAfter + outageTimeout: func(ctx context.Context, c *Client) (any, error) { return c.Exec(ctx, "1", ExecRequest{}, nil) },
	} {
		synctest.Test(t, func(t *testing.T) {
			c, link := behindCutLink(t)
			time.AfterFunc(time.Second, func() { link.cut(time.Hour) })
			began := time.Now()
			if _, err := call(t.Context(), c); err == nil || time.Since(began) != limit {
				t.Errorf("ended after %v with %v, want an error after %v", time.Since(began), err, limit)
			}
		})
	}
}
