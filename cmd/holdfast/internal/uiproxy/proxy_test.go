package uiproxy

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"holdfast/client"
)

// echo responds with the path and the browser header that reached it.
type echo struct{}

func (echo) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	fmt.Fprint(w, r.URL.Path, r.Header.Get(client.BrowserHeader))
	return w.Result(), nil
}

func TestOnlyALinkOpensTheAPI(t *testing.T) {
	cluster, err := client.NewWithTransport(client.Config{Addrs: []string{"cluster:1"}}, echo{})
	if err != nil {
		t.Fatal(err)
	}
	var replacement string
	p := New(cluster, "proxy", func(link string) { replacement = link })
	do := func(status int, method, url, key string) []byte {
		t.Helper()
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, url, nil)
		r.Header.Set(client.BrowserHeader, key)
		if p.ServeHTTP(w, r); w.Code != status {
			t.Fatalf("%s %s: %d %s, want %d", method, url, w.Code, w.Body, status)
		}
		return w.Body.Bytes()
	}
	_, code, _ := strings.Cut(p.Link(), "=")
	do(200, "GET", "http://proxy/ui/", "")
	for _, path := range []string{"/v1/tasks", "/ui/../v1/tasks", "/ui/%2e%2e/v1/tasks"} {
		do(401, "GET", "http://proxy"+path, code)
	}
	do(401, "POST", "http://proxy/link", "")
	var session struct{ Key string }
	if err := json.Unmarshal(do(200, "POST", "http://proxy/link", code), &session); err != nil || replacement != p.Link() {
		t.Fatalf("error %v, next link %q", err, replacement)
	}
	do(401, "POST", "http://proxy/link", code)
	do(403, "GET", "http://rebound/v1/tasks", session.Key)
	for _, path := range []string{"/debug/pprof/heap", "/v1/../debug/pprof/heap", "/v1/%2e%2e/debug/pprof/heap"} {
		do(404, "GET", "http://proxy"+path, session.Key)
	}
	do(404, "POST", "http://proxy/reload", session.Key)
	if got := string(do(200, "GET", "http://proxy/v1/tasks", session.Key)); got != "/v1/tasks" {
		t.Errorf("the cluster saw %q", got)
	}
}
