package egress

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"

	"holdfast/node/internal/outbound"
	"holdfast/sandbox"
)

// maxHostsFileBytes is small because the file is read for each request.
const maxHostsFileBytes = 16 << 10

func isLoopback(p outbound.Pattern) bool {
	return p.Host == "localhost" || net.ParseIP(p.Host).IsLoopback()
}

// isAlias reports whether a host is another name for the sandbox itself, such as 0.0.0.0,
// its host name or an entry in its /etc/hosts. NO_PROXY cannot know them all.
func isAlias(ctx context.Context, sb sandbox.Instance, host string) bool {
	if ip := net.ParseIP(host); ip != nil {
		return ip.IsUnspecified()
	}
	if strings.HasSuffix(host, ".localhost") {
		return true
	}
	text, _ := sb.ReadFile(ctx, "/etc/hosts", maxHostsFileBytes) // without the file there are no aliases
	return listsAsOwn(string(text), host)
}

// listsAsOwn reports whether the first entry for a host in a hosts file is a local address.
func listsAsOwn(hostsFile, host string) bool {
	for line := range strings.Lines(strings.ToLower(hostsFile)) {
		line, _, _ = strings.Cut(line, "#")
		if fields := strings.Fields(line); len(fields) > 1 && slices.Contains(fields[1:], host) {
			ip := net.ParseIP(fields[0])
			return ip.IsLoopback() || ip.IsUnspecified()
		}
	}
	return false
}

// serveInside passes a request for one of the sandbox's own servers back to it, and
// reports whether it has responded. Such requests arrive under an alias, and when
// NO_PROXY is empty because another loopback port means the node's.
func (p *proxy) serveInside(w http.ResponseWriter, r *http.Request, target outbound.Pattern) bool {
	if target.Port == sandbox.ProxyPort || r.Method != http.MethodConnect && r.URL.Scheme != "http" {
		return false
	}
	select {
	case <-p.started:
	case <-r.Context().Done():
		return false
	}
	if !isLoopback(target) && !isAlias(r.Context(), p.sandbox, target.Host) {
		return false
	}
	raw, err := p.sandbox.Dial(r.Context(), target.Port)
	if err != nil && isLoopback(target) {
		return false // the node's port may be meant, and the denial says how to get it
	}
	if err != nil {
		writeError(w, r, fmt.Errorf("nothing listens on port %d in the sandbox", target.Port))
		return true
	}
	conn := p.own(raw, func() {})
	defer conn.Close()
	if r.Method == http.MethodConnect {
		if tunnel := establish(w, r, target); tunnel != nil {
			p.tunnel(tunnel, conn)
		}
		return true
	}
	relay := httputil.ReverseProxy{
		FlushInterval: -1, ErrorLog: quiet, ErrorHandler: writeError,
		Rewrite: func(pr *httputil.ProxyRequest) { pr.Out.URL.RawQuery = r.URL.RawQuery },
		Transport: &http.Transport{
			DialContext:        func(context.Context, string, string) (net.Conn, error) { return conn, nil },
			DisableCompression: true, MaxResponseHeaderBytes: maxHeaderBytes,
		},
	}
	_ = http.NewResponseController(w).EnableFullDuplex() // see forward
	defer r.Body.Close()
	relay.ServeHTTP(w, r)
	return true
}
