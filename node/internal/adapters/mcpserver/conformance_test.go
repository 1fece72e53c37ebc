//go:build interop

package mcpserver_test

import (
	"bytes"
	"io"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/node/internal/adapters/mcpserver"
	"holdfast/node/nodetest"
)

// unscored are results that the suite's exit status ignores. The remaining checks of
// the tasks extension need a task that asks for input, or notifications.
var unscored = map[string][]string{"2026-07-28": {
	"✓ tasks-lifecycle", "✓ tasks-capability-negotiation", "✓ tasks-wire-fields", "✓ tasks-request-state-removal",
	"✓ tasks-request-headers", "✓ tasks-required-task-error", "tasks-dispatch-and-envelope: 8 passed",
	"✓ http-header-validation", "✓ http-custom-header-server-validation",
}}

// startForSuite returns a real node's origin, a URL of its MCP server, and a function that runs the official suite.
func startForSuite(t *testing.T) (*url.URL, string, func(name string, args ...string)) {
	n := nodetest.Start(t, 1)[0]
	origin := &url.URL{Scheme: "https", Host: n.Addr()}
	// The suite cannot send a token.
	proxy := httptest.NewServer(&httputil.ReverseProxy{Transport: n.HTTP.Transport, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(origin)
		r.Out.Host = r.In.Host
		r.Out.Header.Set("Authorization", "Bearer "+n.AdminToken)
		if r.Out.Body != nil {
			// The response would close the incoming body under the transport, which then drops the connection.
			body, _ := io.ReadAll(r.Out.Body) // a short body fails the request
			r.Out.Body = io.NopCloser(bytes.NewReader(body))
		}
	}})
	t.Cleanup(proxy.Close)
	for name, value := range map[string]any{"rate_limit.mcp": 0, "http.cors_origins": []string{proxy.URL}} {
		if _, err := n.Admin.SetSetting(t.Context(), name, value); err != nil {
			t.Fatal(err)
		}
	}
	return origin, proxy.URL + "/mcp", func(name string, args ...string) {
		t.Run(name, func(t *testing.T) {
			command := []string{"env", "NODE_EXTRA_CA_CERTS=" + filepath.Join(n.Config.Data, "ca.crt"), "conformance"}
			out, err := exec.CommandContext(t.Context(), "../../../../.ci/mcp-examples", append(command, args...)...).CombinedOutput()
			if err != nil {
				t.Error(err)
			}
			summary := string(out[max(0, strings.Index(string(out), "SUMMARY")):])
			t.Log(summary)
			for _, line := range unscored[name] {
				if !strings.Contains(summary, line) {
					t.Errorf("the summary lacks %q", line)
				}
			}
		})
	}
}

// Fixtures change what a server declares, so the scenarios that need none also run without them.
func TestInteropConformanceAsShipped(t *testing.T) {
	_, endpoint, suite := startForSuite(t)
	expected, err := filepath.Abs("testdata/failures-without-fixtures.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, scenario := range []string{
		"server-initialize", "ping", "tools-list", "prompts-list", "resources-list", "dns-rebinding-protection", "http-header-validation", "server-stateless", "caching",
	} {
		suite(scenario, "server", "--url", endpoint, "--scenario", scenario, "--expected-failures", expected)
	}
}

// TestInteropConformance fails on any result that differs from the expected failures in testdata.
func TestInteropConformance(t *testing.T) {
	mcpserver.AddFixtures(t)
	origin, endpoint, suite := startForSuite(t)
	for _, revision := range []string{"2026-07-28", "2025-11-25"} {
		expected, err := filepath.Abs("testdata/failures-" + revision + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		suite(revision, "server", "--url", endpoint, "--requirements", revision, "--expected-failures", expected)
	}
	suite("oauth", "authorization", "--url", origin.String(), "--scenario", "authorization-server-metadata-endpoint")
}
