package api

import (
	"fmt"
	"net/http"
	"path"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"holdfast/client"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/share"
)

// bodyDrain bounds how long net/http may read what a handler left of a body:
// it does so without a deadline of its own.
const bodyDrain = 2 * time.Second

// Server is the API of one node: an http.Handler, and ServeFast for the
// pipelined RPC.
type Server struct{ *server }

type server struct {
	cfg     Config
	limits  Limits
	mux     *http.ServeMux
	spec    *huma.OpenAPI
	metrics *metrics
	host    *feature.Host
	pipe    *pipeline.Pipeline
	short   *slots
	long    *slots
	buffers *share.Pool
	docs    *slots          // of the API's description, which anybody may ask for
	guests  *slots          // of the public routes of features
	public  map[string]bool // patterns of the mux that need no credential
	unknown *opState        // requests that found no operation
	next    atomic.Uint64
	openAPI [2]document // JSON and YAML
	fastOps [2]*fastOp  // of one task and of many
	submit  uint8       // version of the command

	operations map[string]*opState // by ID
	previews   *previewProxy
}

// New makes the whole API. It registers its metrics, and fails if the
// configuration lacks something.
func New(cfg Config) (*Server, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	s := &server{
		cfg:     cfg,
		limits:  cfg.Limits,
		mux:     http.NewServeMux(),
		guests:  newSlots("requests without a credential", cfg.Limits.InFlight),
		short:   newSlots("requests", cfg.Limits.InFlight),
		long:    newSlots("long requests", cfg.Limits.LongInFlight),
		buffers: share.NewPool("bytes for requests and results", bufferBytes),
		docs:    newSlots("requests for this document", documentsInFlight),
		public:  map[string]bool{},

		operations: map[string]*opState{},
	}
	if s.metrics, err = newMetrics(cfg.Registry); err != nil {
		return nil, fmt.Errorf("api: register metrics: %w", err)
	}
	host, isNode := hostFor(cfg)
	s.host, s.pipe = host, host.Pipeline
	s.pipe.SetRate(cfg.Limits.RatePerSecond, cfg.Limits.Burst)
	s.spec = newSpec(cfg.Version)
	s.registerTasks()
	s.registerReads()
	s.registerStream()
	s.registerOutput()
	s.registerFiles()
	s.registerNodes()
	s.registerCluster()
	s.registerPolicy()
	s.registerSystem()
	s.registerTokens()
	if isNode {
		for _, add := range routeSets {
			add(s)
		}
	}
	s.unknown = &opState{metrics: s.metrics.of("unknown")}
	s.mux.HandleFunc("/", s.notFound)
	for i, id := range []string{"submit-task", "submit-batch"} {
		s.fastOps[i] = &fastOp{id: id, metrics: s.metrics.of("rpc-" + id)}
	}
	if s.submit, err = submitVersion(); err != nil {
		return nil, err
	}
	s.describe()
	return &Server{s}, nil
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{
		id: s.next.Add(1), started: s.cfg.Now(), op: s.unknown,
		w: &response{ResponseWriter: w, rc: http.NewResponseController(w), now: s.cfg.Now, timeout: s.limits.WriteTimeout},
	}
	c.r = r.WithContext(withCall(r.Context(), c))
	if r.ContentLength < 0 {
		c.r.Body = &unsizedBody{ReadCloser: r.Body}
	}
	c.Caller = &pipeline.Caller{Credential: pipeline.Credential{Source: s.clientAddress(r), Authorization: r.Header["Authorization"], HTTP: c.r}}
	defer s.finish(c)
	defer c.releaseAll()
	if s.serveE2BHost(c) || s.servePreview(c) {
		return
	}
	w.Header().Set("Cache-Control", "no-store") // nothing here is for a proxy to keep
	if s.setHeaders(c) {
		return
	}
	if p := s.admit(c); p != nil {
		s.offerOAuth(c, p)
		c.refuse(p)
		return
	}
	s.mux.ServeHTTP(c.w, c.r)
}

// admit checks what needs no operation: the URL, the credential, the rate, and
// whether there is room. What is public needs no slot: whoever watches the node must
// get his answer while others keep it busy.
func (s *server) admit(c *call) *problem {
	u := c.r.URL
	if len(u.Path)+len(u.RawQuery) > s.limits.MaxURLBytes {
		return newProblem(client.CodeTooLarge, "the URL is longer than %d bytes", s.limits.MaxURLBytes).withStatus(http.StatusRequestURITooLong)
	}
	if p := c.takeNamespace(); p != nil {
		return p
	}
	if p := s.takeCookie(c); p != nil {
		return p
	}
	if p := s.takeE2B(c); p != nil {
		return p
	}
	// The mux would answer an unclean path with a redirect in HTML.
	clean := path.Clean("/" + u.Path)
	if _, pattern := s.mux.Handler(c.r); s.public[pattern] && (u.Path == clean || u.Path == clean+"/") {
		return nil
	}
	var p *problem
	if c.slot, p = s.short.enter(); p != nil {
		return p
	}
	caller, err := s.pipe.Authenticate(c.r.Context(), c.Credential)
	if err != nil {
		return asProblem(err)
	}
	c.Caller = caller
	s.countUse(caller, 1)
	if p := c.slot.own(c.Principal, share.Claim{Namespace: c.tenant(false)}); p != nil {
		return p
	}
	if u.Path != clean {
		return newProblem(client.CodeNotFound, "no such path")
	}
	return asProblem(s.pipe.Charge(caller, 1))
}

// notFound answers what no operation matches.
func (s *server) notFound(w http.ResponseWriter, r *http.Request) {
	c := callOf(r.Context())
	var allowed []string
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete} {
		probe := &http.Request{Method: method, URL: r.URL, Host: r.Host}
		if _, pattern := s.mux.Handler(probe); pattern != "/" && pattern != "" {
			allowed = append(allowed, method)
		}
	}
	if len(allowed) == 0 {
		c.refuse(newProblem(client.CodeNotFound, "no such path: GET /openapi.json lists them"))
		return
	}
	for _, m := range allowed {
		w.Header().Add("Allow", m)
	}
	c.refuse(newProblem(client.CodeInvalid, "the path does not support %s", r.Method).withStatus(http.StatusMethodNotAllowed))
}

// refuse responds to a request that has not reached its handler.
func (c *call) refuse(p *problem) {
	if !c.refuseE2B(p) {
		p.write(c.w)
	}
}

// finish ends every request: panics, metrics and the log.
func (s *server) finish(c *call) {
	abort := false
	if v := recover(); v != nil {
		switch {
		case v == http.ErrAbortHandler:
			abort = true
		case c.w.failed:
			abort = true // writeJSON panics when a caller is gone; that is no fault of ours
		default:
			s.metrics.panics.Inc()
			s.cfg.Logger.Error("a request panicked", "request", c.id, "operation", c.op.id, "panic", v, "stack", string(debug.Stack()))
			if abort = c.w.status != 0; !abort {
				c.refuse(newProblem(client.CodeInternal, "internal error; see request %d in the node's log", c.id))
			}
		}
	}
	if c.r.Body != nil && c.r.Body != http.NoBody {
		_ = c.w.rc.SetReadDeadline(s.cfg.Now().Add(min(bodyDrain, s.limits.BodyTimeout))) // HTTP/3 has none, and needs none
	}
	c.w.extend() // for what net/http has yet to send
	took := s.cfg.Now().Sub(c.started)
	c.op.metrics.observe(c.w.status, took)
	if s.cfg.Logger.IsDebug() {
		s.cfg.Logger.Debug("request", "request", c.id, "operation", c.op.id, "principal", c.Principal,
			"source", c.Source, "status", c.w.status, "took", took)
	}
	if abort {
		// Cuts the connection, so that the caller knows that the answer is
		// not whole.
		panic(http.ErrAbortHandler)
	}
}
