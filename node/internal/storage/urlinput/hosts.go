package urlinput

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/net/http/httpproxy"

	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/outbound"
)

const (
	maxPacers    = 1024 // hosts, and buckets, whose throttling a node remembers
	maxRedirects = 10
)

// Hosts is what all of a node's lookups and downloads share.
type Hosts struct {
	transport *outbound.FollowingTransport
	pacers    *lru.Cache[pacedHost, *s3.Pacer]
	downloads sync.Map // *download by Target.Key, while it runs
}

// pacedHost has a namespace only for a bucket or a token. A host limits other requests by
// their address, so it throttles all tenants of a node together.
type pacedHost struct{ host, namespace, bucket string }

// HostsFeature provides Hosts on every node.
var HostsFeature = feature.DefineEverywhere(func(h *feature.Host) (*Hosts, error) {
	if _, err := h.Outbound().WithEnvironment(httpproxy.FromEnvironment()); err != nil {
		h.Log.Warn("inputs from URLs ignore the proxy in the environment", "error", err)
	}
	pacers, err := lru.New[pacedHost, *s3.Pacer](maxPacers)
	hosts := &Hosts{transport: NewTransport(h), pacers: pacers}
	h.Go(func(ctx context.Context) {
		<-ctx.Done()
		hosts.transport.CloseIdleConnections()
	})
	return hosts, err
})

func newTransport(dialer *outbound.Dialer) *http.Transport {
	secure, _ := dialer.WithEnvironment(httpproxy.FromEnvironment()) // HostsFeature logs the error
	t := dialer.TransportWithTLS(secure)
	t.DisableCompression = true // sizes and ranges are those of the stored bytes
	t.ForceAttemptHTTP2 = false // it would put all ranges on one connection
	t.MaxIdleConns, t.MaxIdleConnsPerHost = parallelLookups, parallelLookups
	return t
}

// Describe says how the download with a Target.Key goes, if the node has one.
func (h *Hosts) Describe(key string, status *attempt.Status) {
	if d, runs := h.downloads.Load(key); runs {
		d.(*download).describe(status)
	}
}

// pacedTransport sends the requests of a namespace. bucket is empty for https://.
type pacedTransport struct {
	hosts             *Hosts
	namespace, bucket string
}

func (t pacedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	key := pacedHost{host: strings.TrimSuffix(strings.ToLower(req.URL.Host), ":443"), bucket: t.bucket}
	if t.bucket != "" || hasToken(req) {
		key.namespace = t.namespace
	}
	pacer, known := t.hosts.pacers.Get(key)
	if !known {
		fresh := s3.NewWebPacer(t.hosts.transport)
		other, _, _ := t.hosts.pacers.PeekOrAdd(key, fresh)
		pacer = cmp.Or(other, fresh)
	}
	return pacer.RoundTrip(req)
}

// pauseOf returns how long a request's host still wants to be left alone, or 0.
func pauseOf(err error) time.Duration {
	if paused, ok := errors.AsType[*s3.PausedError](err); ok {
		return max(0, time.Until(paused.Until))
	}
	return 0
}

// send follows a redirect only to a HOST:PORT with HTTPS that admit allows. A token, unless it
// is empty, goes with the request until that has left its first host.
func send(transport http.RoundTripper, req *http.Request, token string, admit func(host string) error) (*http.Response, error) {
	first, _ := hostOf(req.URL) // the dialer reports what is wrong with it
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
		transport = echoGuard{transport, token}
	}
	hasLeft := false
	client := &http.Client{Transport: transport, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects {
			return refuse("it has more than %d redirects", maxRedirects)
		}
		host, err := httpsHost(next)
		if err != nil {
			return err
		}
		next.Header.Del("Referer") // it has the query
		hasLeft = hasLeft || host != first
		if hasLeft { // net/http would send it to another port, and to a subdomain
			next.Header.Del("Authorization")
		}
		return admit(host)
	}}
	resp, err := client.Do(req)
	return resp, withoutURL(err)
}

func httpsHost(req *http.Request) (string, error) {
	host, err := hostOf(req.URL)
	if err != nil || req.URL.Scheme != "https" {
		return "", refuse("it leads to %.100q, which is not a host with HTTPS", req.URL.Scheme+"://"+req.URL.Host)
	}
	return host, nil
}

// statusError is a response that has no content of the input.
type statusError int

func (e statusError) Error() string {
	return fmt.Sprintf("its server responds with %d %s", int(e), http.StatusText(int(e)))
}

// mayPass reports whether a request that got a status may succeed later.
func mayPass(status int) bool {
	return status >= 500 && status != http.StatusNotImplemented || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout
}
