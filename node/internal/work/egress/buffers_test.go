package egress

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"holdfast/internal/poll"
	"holdfast/node/internal/lib/share"
)

// guards P10
func TestUnreadDownloadsHaveAShare(t *testing.T) {
	const downloads, size = 100, 2 * wideWindow
	var sent atomic.Int64
	piece := make([]byte, 64<<10)
	p, address := newServer(t).runHTTP2(func(w http.ResponseWriter, _ *http.Request) {
		for range size / len(piece) {
			n, _ := w.Write(piece)
			sent.Add(int64(n))
		}
	})
	p.transport.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: len(piece)}
	var bodies []io.ReadCloser
	for range downloads {
		resp := must(p.do(p.request(address, "")))
		defer resp.Body.Close()
		bodies = append(bodies, resp.Body)
	}
	// The last has a narrow window. The others fill theirs while it is read.
	if n, err := io.Copy(io.Discard, bodies[downloads-1]); n != size || err != nil {
		t.Errorf("read %d of %d bytes: %v", n, size, err)
	}
	if unread := sent.Load() - size; unread > nodeWindowBytes+downloads*2*narrowWindow {
		t.Errorf("the host has sent %d MiB that the task has not read", unread>>20)
	}
	release, err := p.proxy.windows.TryTake(share.Claim{Namespace: "other", Amount: wideWindow, Lasting: true})
	if err != nil {
		t.Fatal(err)
	}
	release()
	for _, body := range bodies {
		body.Close()
	}
	poll.True(t, "the windows to be free", func() bool { return p.proxy.windows.Used() == 0 })
}

func TestBodyBeyondTheShareIsSentOnce(t *testing.T) {
	body := strings.Repeat("x", maxReplayBytes/2)
	r := httptest.NewRequest("POST", "/", strings.NewReader(body))
	pool := share.NewPool("replays", maxReplayBytes/4)
	allowReplay(r, pool.NewAccount("a"))
	if sent, err := io.ReadAll(r.Body); err != nil || string(sent) != body {
		t.Errorf("sent %d of %d bytes: %v", len(sent), len(body), err)
	}
	if rewind(r) || pool.Used() > 0 {
		t.Error("the body was kept")
	}
}
