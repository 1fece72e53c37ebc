package uiproxy

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"path"
	"strings"
	"sync"

	"golang.org/x/net/websocket"

	"holdfast/client"
)

const maxBodyBytes = 16 << 20

// Proxy is the http.Handler of one listener.
type Proxy struct {
	cluster   *client.Client
	host, key string
	onLink    func(string)

	mu   sync.Mutex
	code string // of the unused link
}

// New returns the proxy for a listener at host. When a link is used, onLink gets
// its replacement.
func New(cluster *client.Client, host string, onLink func(string)) *Proxy {
	return &Proxy{cluster: cluster, host: host, onLink: onLink, key: rand.Text(), code: rand.Text()}
}

// Link returns the URL that signs in one browser.
func (p *Proxy) Link() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return "http://" + p.host + "/ui/#link=" + p.code
}

func (p *Proxy) redeem(code string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	ok := equal(code, p.code)
	if ok {
		p.code = rand.Text()
	}
	return ok
}

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	given, clean := r.Header.Get(client.BrowserHeader), path.Clean(r.URL.Path)
	switch {
	case r.Host != p.host: // DNS rebinding
		refuse(w, http.StatusForbidden, client.CodeForbidden, "open http://"+p.host+"/ui/ instead")
	case clean == "/":
		http.Redirect(w, r, "/ui/", http.StatusFound)
	case r.Method == http.MethodPost && clean == "/link" && p.redeem(given):
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]string{"key": p.key}) // the browser may be gone
		p.onLink(p.Link())
	case clean == "/stream" && r.Header.Get("Origin") == "http://"+p.host:
		websocket.Handler(p.stream).ServeHTTP(w, r)
	case r.Method == http.MethodGet && strings.HasPrefix(clean+"/", "/ui/"):
		r.URL.Path, r.URL.RawPath, r.URL.RawQuery = clean, "", ""
		p.forward(w, r)
	case equal(given, p.key) && strings.HasPrefix(clean, "/v1/"):
		p.forward(w, r)
	case equal(given, p.key): // a node's socket also has profiles and reloads, which must not reach a TCP port
		refuse(w, http.StatusNotFound, client.CodeNotFound, "'holdfast ui' serves only the dashboard and the API below /v1/")
	default:
		refuse(w, http.StatusUnauthorized, client.CodeUnauthenticated, "open the latest link that 'holdfast ui' printed: each one works once")
	}
}

func (p *Proxy) forward(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	if err != nil {
		refuse(w, http.StatusRequestEntityTooLarge, client.CodeTooLarge, err.Error())
		return
	}
	proxy := httputil.ReverseProxy{
		Rewrite: func(*httputil.ProxyRequest) {}, Transport: upstream{p.cluster, body}, FlushInterval: -1,
		ErrorLog: log.New(io.Discard, "", 0), // the page reports a broken stream, and reconnects
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if problem, ok := errors.AsType[*client.Problem](err); ok {
				writeProblem(w, problem)
			} else {
				refuse(w, http.StatusBadGateway, client.CodeUnavailable, err.Error())
			}
		},
	}
	proxy.ServeHTTP(w, r)
}

// upstream sends one request to the cluster, without the browser's own headers.
type upstream struct {
	cluster *client.Client
	body    []byte
}

func (u upstream) RoundTrip(r *http.Request) (*http.Response, error) {
	header := http.Header{"Content-Type": r.Header["Content-Type"], "Idempotency-Key": r.Header["Idempotency-Key"]}
	return u.cluster.Forward(r.Context(), r.Method, r.URL, header, u.body)
}

func refuse(w http.ResponseWriter, status int, code, detail string) {
	writeProblem(w, &client.Problem{Type: client.ProblemPrefix + code, Title: http.StatusText(status), Status: status, Detail: detail})
}

func writeProblem(w http.ResponseWriter, p *client.Problem) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // the browser may be gone
}
