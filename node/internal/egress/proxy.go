package egress

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/outbound"
	"holdfast/node/internal/share"
	"holdfast/sandbox"
)

const (
	headerTimeout  = time.Minute
	maxHeaderBytes = 64 << 10
	// operationsPerSecond paces connections and requests, whose cost the task's
	// cgroup does not bear.
	operationsPerSecond = 1000
)

// quiet discards net/http's messages, which may quote tasks and responses.
var quiet = log.New(io.Discard, "", 0)

type proxy struct {
	attempt *attempt.Attempt
	ctx     context.Context
	cancel  context.CancelFunc
	loops   sync.WaitGroup
	started chan struct{} // closed once sandbox is set
	sandbox sandbox.Instance

	changing sync.Mutex       // orders changes of the hosts, and guards the next two
	gateway  *sandbox.Gateway // nil without one
	serving  bool

	grants    grants
	names     nameTable
	injectors map[outbound.Pattern]*injector
	serverTLS *tls.Config

	meter          *meter
	pace, dnsPace  *rate.Limiter
	pool           *share.Pool
	namespace      string
	maxConnections int64
	connections    atomic.Int64  // open ones of the task
	upstreams      atomic.Int64  // open connections to destinations
	incoming       chan net.Conn // for the HTTP server
	plain, secure  *http.Transport
}

func newProxy(a *attempt.Attempt) *proxy {
	p := &proxy{
		attempt: a, injectors: map[outbound.Pattern]*injector{}, started: make(chan struct{}), incoming: make(chan net.Conn),
		pool: Feature.Of(a.Host).connections, namespace: fsm.NamespaceName(a.Spec.Shape.Namespace),
		pace:    rate.NewLimiter(operationsPerSecond, operationsPerSecond),
		dnsPace: rate.NewLimiter(2*operationsPerSecond, 2*operationsPerSecond), // a lookup asks for IPv4 and IPv6
		plain:   a.Host.Outbound.Transport(), secure: a.Host.Outbound.Transport(),
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.plain.DialContext, p.secure.DialContext = p.dial, p.dial
	p.plain.DisableCompression = true
	return p
}

// tunnelKey is the context key for the target of the CONNECT that carries a request.
type tunnelKey struct{}

// requestKey is the context key for the context of the task's request.
type requestKey struct{}

func (p *proxy) start() {
	p.serving = true
	server := &http.Server{
		Handler: p, ErrorLog: quiet, ReadHeaderTimeout: headerTimeout, MaxHeaderBytes: maxHeaderBytes, DisableGeneralOptionsHandler: true,
		ConnContext: func(_ context.Context, c net.Conn) context.Context {
			if secured, ok := c.(*tls.Conn); ok {
				c = secured.NetConn()
			}
			if inner, ok := c.(*tunnelConn); ok {
				return context.WithValue(p.ctx, tunnelKey{}, inner.target)
			}
			return p.ctx
		},
	}
	p.loops.Go(func() { _ = server.Serve(queueListener{p}) })
	p.loops.Go(p.reportLoop)
}

func (p *proxy) close() {
	p.cancel()
	p.changing.Lock()
	if p.gateway != nil {
		p.gateway.Close()
		p.gateway = nil
	}
	p.changing.Unlock()
	p.loops.Wait()
}

// denial is a refusal that appears in the attempt's result.
type denial client.HostTraffic

func (d *denial) Error() string {
	advice := client.HostTraffic(*d).Advice()
	if d.Reason == client.DeniedHost {
		advice += "; with E2B's SDKs, use network.allowOut or updateNetwork"
	}
	return fmt.Sprintf("%s is denied: %s", d.Host, advice)
}

func writeError(w http.ResponseWriter, _ *http.Request, err error) {
	status := http.StatusBadGateway
	if d, ok := errors.AsType[*denial](err); ok {
		if status = http.StatusForbidden; d.Reason == client.DeniedCredentialLimit {
			status = http.StatusTooManyRequests
		}
	}
	http.Error(w, "holdfast: "+err.Error(), status)
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if p.pace.Wait(p.ctx) != nil {
		return
	}
	scheme, port := "http", uint16(80)
	if r.TLS != nil || r.URL.Scheme == "https" {
		scheme, port = "https", 443
	}
	// For an absolute URL, net/http takes r.Host from it and drops the Host header.
	target, err := outbound.ParseTarget(r.Host, port)
	connected, tunnelled := r.Context().Value(tunnelKey{}).(outbound.Pattern)
	granted := p.grants.current().accessTo(target)
	switch {
	case tunnelled && (err != nil || target != connected || r.Method == http.MethodConnect):
		writeError(w, r, p.meter.deny(connected.String(), client.DeniedMismatch))
	case err != nil:
		http.Error(w, "holdfast: "+err.Error(), http.StatusBadRequest)
	case granted != namedAccess && !tunnelled && p.serveInside(w, r, target):
	case granted == noAccess:
		writeError(w, r, p.meter.deny(target.String(), client.DeniedHost))
	case r.Method == http.MethodConnect:
		p.connect(w, r, target)
	case r.URL.Opaque != "" || !tunnelled && r.URL.Scheme != scheme:
		http.Error(w, "holdfast: this is a proxy: want CONNECT, or an absolute http or https URL", http.StatusBadRequest)
	default:
		p.forward(w, r, scheme, target)
	}
}

// forward relays one request. Redirects go back to the task, which has only placeholders.
func (p *proxy) forward(w http.ResponseWriter, r *http.Request, scheme string, target outbound.Pattern) {
	relay := httputil.ReverseProxy{
		Transport: p.plain, FlushInterval: -1, ErrorLog: quiet, ErrorHandler: writeError,
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.URL.Scheme, pr.Out.URL.Host, pr.Out.URL.RawQuery = scheme, target.String(), r.URL.RawQuery
			if scheme == "https" {
				allowReplay(pr.Out)
			}
		},
	}
	if in := p.injectors[target]; in != nil && scheme == "https" {
		relay.Transport = in
	}
	// Otherwise an early response closes the request body under the transport.
	_ = http.NewResponseController(w).EnableFullDuplex()
	defer r.Body.Close()
	relay.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), requestKey{}, r.Context())))
}

// dial connects to a destination if it is allowed, and meters the connection.
func (p *proxy) dial(ctx context.Context, _, address string) (net.Conn, error) {
	// A Transport lets dials outlive their requests, which would bypass the connection limit.
	request, pooled := ctx.Value(requestKey{}).(context.Context)
	if pooled {
		ctx = request
	}
	target, err := outbound.ParseTarget(address, 443)
	if err != nil {
		return nil, err
	}
	granted := p.grants.current().accessTo(target)
	conn, err := p.dialWith(ctx, granted, address)
	if err != nil {
		return nil, err
	}
	var owned *ownedConn
	owned = p.own(conn, func() {
		p.upstreams.Add(-1)
		p.grants.forget(owned)
	})
	switch {
	case p.upstreams.Add(1) > p.maxConnections+int64(p.plain.MaxIdleConns+p.secure.MaxIdleConns):
		err = p.meter.deny(address, client.DeniedConnectionLimit) // abandoned TLS handshakes piled up
	case !p.grants.track(owned, use{target, granted}):
		err = p.meter.deny(address, client.DeniedHost)
	default:
		err = p.meter.add(address, 1, 0, 0)
	}
	if err != nil {
		owned.Close()
		return nil, err
	}
	return &meteredConn{owned, p.meter, address}, nil
}

func (p *proxy) dialWith(ctx context.Context, granted access, address string) (net.Conn, error) {
	dialer, whyBlocked := p.attempt.Host.Outbound, client.DeniedAddress
	switch granted {
	case noAccess:
		return nil, p.meter.deny(address, client.DeniedHost)
	case publicAccess:
		dialer, whyBlocked = dialer.PublicOnly(), client.DeniedHost
	}
	if err := p.meter.add(address, 0, 0, 0); err != nil {
		return nil, err
	}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if _, blocked := errors.AsType[*outbound.BlockedError](err); blocked {
		return nil, p.meter.deny(address, whyBlocked)
	}
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		return nil, fmt.Errorf("the node cannot resolve %s", lookup.Name) // without its resolver's address
	}
	return conn, err
}
