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

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/outbound"
	"holdfast/node/internal/lib/share"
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

	firstHeaders Headers // until setHeaders

	meter         *meter
	slots         slots
	streams       slots // of HTTP/2
	activity      activity
	slotWait      time.Duration
	pool          *share.Pool
	windows       *share.Pool
	replays       *share.Pool
	emptyKeys     *emptyKeys
	namespace     string
	senders       senders
	stallTimeout  time.Duration
	outOfTime     func() bool
	upstreams     atomic.Int64 // open connections to destinations
	pace          *rate.Limiter
	dnsPace       *rate.Limiter
	handshakePace *rate.Limiter
	recheck       rate.Sometimes // of the byte limit

	dialer        *outbound.Dialer // as of its start
	pending       pendingFlows
	server        *http.Server
	incoming      chan net.Conn // for that server
	plain, secure *http.Transport
	narrow        *http.Transport // secure, with a narrow window
	forwarder     *outbound.Forwarder

	resolver   resolver
	dialLink   linkDialer
	fetchTerms func(context.Context) (terms, error)
}

// newProxy returns a proxy that needs setLimits.
func newProxy(a *attempt.Attempt, shares shares) *proxy {
	dialer := a.Host.Outbound()
	p := &proxy{
		attempt: a, dialer: dialer, injectors: map[outbound.Pattern]*injector{}, started: make(chan struct{}), incoming: make(chan net.Conn),
		pool: shares.connections, windows: shares.windows, replays: shares.replays, namespace: fsm.NamespaceName(a.Spec.Shape.Namespace),
		meter: newMeter(0), slotWait: maxSlotWait, stallTimeout: stallTimeout, outOfTime: a.OutOfTime, recheck: rate.Sometimes{Interval: time.Second},
		emptyKeys:     shares.emptyKeys,
		pace:          rate.NewLimiter(operationsPerSecond, operationsPerSecond),
		handshakePace: rate.NewLimiter(operationsPerSecond, operationsPerSecond),
		dnsPace:       rate.NewLimiter(2*operationsPerSecond, 2*operationsPerSecond), // a lookup asks for IPv4 and IPv6
		plain:         withWindow(dialer.Transport(), narrowWindow), forwarder: dialer.Forwarder(),
		secure: withWindow(dialer.Transport(), wideWindow), narrow: withWindow(dialer.Transport(), narrowWindow),
		resolver:   net.DefaultResolver,
		fetchTerms: func(ctx context.Context) (terms, error) { return fetchTerms.Call(ctx, a, struct{}{}) },
	}
	p.dialLink = p.dialThroughLinks
	p.listServices()
	p.activity.stopping = p.sandboxStopping
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.plain.DialContext = p.pooledDial(dialer)
	p.secure.DialContext = p.pooledDial(dialer)
	p.narrow.DialContext = p.pooledDial(dialer)
	p.forwarder.DialContext = p.pooledDial(dialer.Forwarding())
	p.plain.DisableCompression = true
	p.forwarder.DisableCompression = true
	p.server = &http.Server{
		Handler: p, ErrorLog: quiet, ReadHeaderTimeout: headerTimeout, MaxHeaderBytes: maxHeaderBytes, DisableGeneralOptionsHandler: true,
		HTTP2:       http2Limits(),
		BaseContext: func(net.Listener) context.Context { return p.ctx },
		// It must derive from ctx, or ReverseProxy would end a broken response like a whole one.
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
	return p
}

// connKey is the context key for the task's connection that carries a request.
type connKey struct{}

// layerOf finds a layer of the connection that carries a request.
func layerOf[T net.Conn](r *http.Request) (T, bool) {
	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	return unwrap[T](conn)
}

// requestKey is the context key for the context of the task's request.
type requestKey struct{}

func (p *proxy) start() {
	p.serving = true
	p.loops.Go(func() { _ = p.server.Serve(queueListener{p}) })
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
	if d.Reason == client.DeniedRange {
		advice += ", which E2B's SDKs call network.denyOut"
	}
	return fmt.Sprintf("%s is denied: %s", d.Host, advice)
}

func writeError(w http.ResponseWriter, r *http.Request, err error) {
	if _, tunnelled := layerOf[*tunnelConn](r); tunnelled && errors.Is(err, unix.ECONNRESET) {
		panic(http.ErrAbortHandler) // the program expects no proxy's response
	}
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
	defer resetIfAborted(r)
	scheme, port := "http", uint16(80)
	if r.TLS != nil || r.URL.Scheme == "https" {
		scheme, port = "https", 443
	}
	// For an absolute URL, net/http takes r.Host from it and drops the Host header.
	target, err := outbound.ParseTarget(r.Host, port)
	tunnel, tunnelled := layerOf[*tunnelConn](r)
	granted := p.accessTo(target)
	switch {
	case tunnelled && (err != nil || target != tunnel.target || r.Method == http.MethodConnect):
		writeError(w, r, p.meter.deny(tunnel.target.String(), client.DeniedMismatch))
	case err != nil:
		http.Error(w, "holdfast: "+err.Error(), http.StatusBadRequest)
	case granted != namedAccess && !tunnelled && p.serveInside(w, r, target):
	case granted == noAccess:
		writeError(w, r, p.denyHost(target))
	case r.Method == http.MethodConnect:
		p.connect(w, r, target)
	case r.URL.Opaque != "" || !tunnelled && r.URL.Scheme != scheme:
		http.Error(w, "holdfast: this is a proxy: want CONNECT, or an absolute http or https URL", http.StatusBadRequest)
	default:
		p.forward(w, r, scheme, target)
	}
}

// resetIfAborted must be deferred. A clean close would end a response without a length.
func resetIfAborted(r *http.Request) {
	cause := recover()
	if cause == nil {
		return
	}
	if conn, ok := layerOf[*ownedConn](r); ok && r.ProtoMajor == 1 { // HTTP/2 resets only the stream
		conn.reset()
	}
	panic(cause)
}

// forward relays one request. Redirects go back to the task, which has only placeholders.
func (p *proxy) forward(w http.ResponseWriter, r *http.Request, scheme string, target outbound.Pattern) {
	kept := p.replays.NewAccount(p.namespace)
	defer kept.Close()
	forgetBody := func() {}
	relay := httputil.ReverseProxy{
		Transport: uninjected{p}, FlushInterval: -1, ErrorLog: quiet, ErrorHandler: writeError,
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.URL.Scheme, pr.Out.URL.Host, pr.Out.URL.RawQuery = scheme, target.String(), r.URL.RawQuery
			if scheme == "https" {
				forgetBody = allowReplay(pr.Out, kept)
			}
		},
		ModifyResponse: func(resp *http.Response) error {
			forgetBody() // a model may stream its response for minutes
			if r.ProtoMajor == 2 {
				resp.Body = duplexBody{resp.Body, r.Body}
			}
			return nil
		},
	}
	if in := p.injectorOf(target); in != nil && scheme == "https" {
		relay.Transport = in
	}
	// Otherwise an early response closes the request body under the transport.
	_ = http.NewResponseController(w).EnableFullDuplex()
	if conn, ok := layerOf[*ownedConn](r); ok {
		defer conn.beginRequest(target, r.ProtoMajor == 2)()
	}
	defer r.Body.Close()
	if r.ProtoMajor == 2 {
		release, err := p.admitStream(r.Context())
		if err != nil {
			writeError(w, r, err)
			return
		}
		defer release()
	}
	ctx := r.Context()
	if conn, ok := layerOf[*ownedConn](r); ok && r.ProtoMajor == 1 {
		var done func()
		ctx, done = p.outlastSender(r, conn, target)
		defer done()
	}
	relay.ServeHTTP(w, r.WithContext(context.WithValue(ctx, requestKey{}, ctx)))
}

// uninjected is the RoundTripper for destinations without credentials.
type uninjected struct{ p *proxy }

func (u uninjected) RoundTrip(r *http.Request) (*http.Response, error) {
	target, _ := outbound.ParseTarget(r.URL.Host, 0) // dial refuses a bad one
	if u.p.dialer.Forwards(r) && !u.p.namesService(target.Host) {
		return u.p.forwarder.RoundTrip(r)
	}
	return u.p.plain.RoundTrip(r)
}
