package featuretest

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/internal/unixsock"
	"holdfast/node/nodetest"
)

func TestProfilesAreServedOnlyOnTheSocket(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	const gzip = "\x1f\x8b"
	server := nodetest.Start(t, 1)[0]
	for _, n := range []*nodetest.Node{server, nodetest.StartWorker(t, server)} {
		transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return unixsock.Dial(ctx, n.Socket()) }}
		defer transport.CloseIdleConnections()
		for name, want := range map[string]struct {
			status int
			text   string
		}{
			"heap":                {200, gzip},
			"profile?seconds=1":   {200, gzip},
			"goroutine?debug=1":   {200, "goroutine profile"},
			"":                    {404, "add profile (CPU)"},
			"cmdline":             {404, "no such profile"},
			"profile?seconds=601": {400, "from 1 to 600"},
			"trace?seconds=soon":  {400, "from 1 to 600"},
			"heap?seconds=5":      {400, "is a snapshot"},
		} {
			resp := accessMust((&http.Client{Transport: transport}).Get("http://node/debug/pprof/" + name))(t)
			body := accessMust(io.ReadAll(resp.Body))(t)
			resp.Body.Close()
			if resp.StatusCode != want.status || !strings.Contains(string(body), want.text) {
				t.Errorf("%q: %s %.200q", name, resp.Status, body)
			}
		}
	}
	if status, _ := server.Do(t, http.MethodGet, "/debug/pprof/heap", server.Token(t, "admin"), ""); status != http.StatusNotFound {
		t.Errorf("an admin got %d over TCP", status)
	}
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, "/debug/pprof/heap", nil)); pattern != "" {
		t.Errorf("a program that embeds a node would serve %s", pattern)
	}
}
