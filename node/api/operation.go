package api

import (
	"cmp"
	"context"
	"errors"
	"mime"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/strictjson"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/share"
	"holdfast/node/policy"
)

const jsonType = "application/json"

// operation is one route: what is checked before it runs, and its description.
type operation struct {
	id          string      // also the policy's action
	access      policy.Rule // who holds the action on a node; if zero, and with other Backends, Config.Policy decides
	method      string
	path        string
	tag         string
	summary     string
	description string
	status      int      // of success; default 200, or 204 without a body
	mutation    bool     // audited; nothing happens if it cannot be
	long        bool     // waits for something other than a commit; its context ends when the caller loses access
	unwatched   bool     // long, but its context does not end that way
	rawQuery    bool     // parameters are not validated, and unknown ones are accepted
	consumes    []string // media types of the body; default JSON if body is set, else no body is read
	maxBody     int64    // bytes; default 64 KiB
	produces    string   // media type of an answer that h writes itself, returning nil
	body        any      // a value of the body's type, for the description
	repeated    []string // query parameters that may come more than once
	problems    []string // codes besides those of every operation

	namespaced bool               // acts only in c.Namespace; other routes need a cluster-wide role
	rate       pipeline.RateClass // which cluster-wide limit a request counts against
	session    sessions.Kind      // of those that it opens to a running task; default KindSave
}

// written is the output of operations that write their own answer.
type written struct{}

// opState is what the server keeps of an operation.
type opState struct {
	operation
	metrics *opMetrics
	public  bool // needs no credential
	input   *inputType
	output  *outputType
	handler handler
}

// handler is an operation's function without its types.
type handler func(ctx context.Context, c *call, in any) (out any, err error)

// register adds an operation. I is described by inputType, and O by outputType. Inside h,
// errors may be anything: asProblem decides what the caller sees.
func register[I, O any](s *server, op operation, h func(context.Context, *call, *I) (*O, error)) {
	// The compiler copies this function for every route, so it does nothing else.
	s.add(op, reflect.TypeFor[I](), reflect.TypeFor[O](), func(ctx context.Context, c *call, in any) (any, error) {
		return h(ctx, c, in.(*I))
	})
}

func (s *server) add(op operation, in, out reflect.Type, h handler) {
	st := &opState{
		metrics: s.metrics.of(op.id), handler: h,
		input: newInputType(in, s.spec.Components.Schemas), output: newOutputType(out),
	}
	if op.body != nil && op.consumes == nil {
		op.consumes = []string{jsonType}
	}
	op.maxBody = cmp.Or(op.maxBody, 64<<10)
	if op.produces != "" || op.status == 0 && st.output.body != nil {
		op.status = http.StatusOK
	}
	op.status = cmp.Or(op.status, http.StatusNoContent)
	st.operation = op
	if op.namespaced {
		s.pipe.DefineNamespaced(op.id, op.access)
	} else {
		s.pipe.Define(op.id, op.access)
	}
	public, _ := s.pipe.RoleHolds(0, op.id)
	// Config.Policy can open only a GET of a fixed path.
	st.public = public && (op.access.Public && !s.pipe.IgnoreRules || op.method == http.MethodGet && !strings.Contains(op.path, "{"))
	pattern := op.method + " " + op.path
	s.public[pattern] = st.public
	s.operations[op.id] = st
	s.spec.AddOperation(s.describeOperation(st))
	s.mux.HandleFunc(pattern, func(_ http.ResponseWriter, r *http.Request) {
		c := callOf(r.Context())
		c.op = st
		s.serve(c)
	})
}

// serve takes a request from its operation's gate to its response.
func (s *server) serve(c *call) {
	if p := s.check(c); p != nil {
		c.refuse(p)
		return
	}
	s.tellServers(c)
	in, p := c.op.input.read(c, s.limits.BodyTimeout)
	if p != nil {
		c.w.writeProblem(p)
		return
	}
	out, p := s.run(c, in)
	if p == nil {
		c.op.output.write(c.w, c.op.status, out)
		return
	}
	s.logFailure(c, p)
	if c.w.status != 0 {
		panic(http.ErrAbortHandler) // half an answer is out: only a cut says so
	}
	c.w.writeProblem(p)
}

// run calls an operation's handler.
func (s *server) run(c *call, in any) (any, *problem) {
	op, ctx := c.op, c.r.Context()
	if len(op.consumes) > 0 && !op.long {
		// The body is here; its deadline would cancel the rest.
		_ = c.w.rc.SetReadDeadline(time.Time{})
	}
	if op.long {
		ctx = share.WithAccount(ctx, c.buffers)
	}
	if op.long && !op.unwatched && !op.public {
		var stop func()
		ctx, stop = s.pipe.Watch(ctx, c.Caller, op.id, c.route)
		defer stop()
	}
	var out any
	do := func() error {
		var err error
		out, err = op.handler(ctx, c, in)
		return err
	}
	var err error
	if op.mutation {
		err = s.audited(ctx, c, do)
	} else {
		err = do()
	}
	if err == nil {
		return out, nil
	}
	if lost, ok := errors.AsType[*pipeline.Error](context.Cause(ctx)); ok {
		err = lost
	}
	if e, ok := errors.AsType[*pipeline.Error](err); ok {
		setRateHeaders(c.w.Header(), e.Allowance)
	}
	return nil, asProblem(err)
}

// audited runs a mutation between the two halves of its record.
func (s *server) audited(ctx context.Context, c *call, do func() error) error {
	if err := s.pipe.Begin(ctx); err != nil {
		return err
	}
	outcome := client.CodeInternal // what a panic leaves behind
	defer func() { s.pipe.End(c.Caller, c.op.id, c.target, outcome) }()
	err := do()
	outcome = "ok"
	if err != nil {
		outcome = asProblem(err).outcome()
	}
	return err
}

func (s *server) logFailure(c *call, p *problem) {
	switch {
	case p.code() == client.CodeInternal:
		s.cfg.Logger.Error("a request failed", "request", c.id, "operation", c.op.id, "error", p.cause)
	case p.cause != nil && s.cfg.Logger.IsDebug():
		s.cfg.Logger.Debug("a request was refused", "request", c.id, "operation", c.op.id, "error", p.cause)
	}
}

// check is the gate: it checks what is known of an operation before its parameters are read.
func (s *server) check(c *call) *problem {
	p := asProblem(s.pipe.Authorize(c.Caller, c.op.id, c.route()))
	if p == nil && c.op.access.Public {
		c.slot.leave()
		c.slot, p = s.guests.enter()
	}
	if p == nil {
		p = s.limit(c)
	}
	if p == nil {
		p = s.checkStepUp(c)
	}
	if p == nil && c.op.namespaced {
		p = asProblem(s.requireNamespace(c.r.Context(), c.Namespace))
	}
	if p != nil {
		return p
	}
	if c.op.long && !c.op.access.Public {
		long, p := s.long.enter()
		if p == nil {
			c.slot.leave()
			c.slot = long
			// What is left for brief claims lets a stop through, however busy its namespace is.
			p = c.slot.own(c.Principal, share.Claim{Namespace: c.tenant(true), Lasting: c.op.session != 0 || !c.op.mutation})
		}
		if p != nil {
			return p
		}
	}
	if c.r.URL.RawQuery != "" {
		if p := checkQuery(c.r.URL.RawQuery, c.op.repeated); p != nil {
			return p
		}
	}
	c.buffers = s.buffers.NewAccount(c.tenant(true))
	if len(c.op.consumes) == 0 {
		return c.holdBody()
	}
	if ct := c.r.Header.Get("Content-Type"); !accepts(c.op.consumes, ct) {
		return newProblem(client.CodeInvalid, "the body's Content-Type is %q: send %s", ct, strings.Join(c.op.consumes, " or ")).withStatus(http.StatusUnsupportedMediaType)
	}
	if enc := c.r.Header.Get("Content-Encoding"); enc != "" && enc != "identity" {
		return newProblem(client.CodeInvalid, "the body's Content-Encoding is %q: send it uncompressed", enc).withStatus(http.StatusUnsupportedMediaType)
	}
	if c.r.ContentLength > c.op.maxBody {
		return newProblem(client.CodeTooLarge, "the body has %d bytes, at most %d are accepted", c.r.ContentLength, c.op.maxBody)
	}
	return c.holdBody()
}

func accepts(types []string, ct string) bool {
	if slices.Contains(types, ct) {
		return true
	}
	media, params, err := mime.ParseMediaType(ct)
	if err != nil || !slices.Contains(types, media) {
		return false
	}
	charset, ok := params["charset"]
	return !ok || strings.EqualFold(charset, "utf-8")
}

// checkQuery refuses what could be read in two ways: bad escapes, and a
// parameter that comes twice though it has one value.
func checkQuery(raw string, repeated []string) *problem {
	q, err := url.ParseQuery(raw)
	if err != nil {
		return newProblem(client.CodeInvalid, "the query cannot be read: %s", err).withStatus(http.StatusBadRequest)
	}
	for k, v := range q {
		if len(v) > 1 && !slices.Contains(repeated, k) {
			return invalidAt("query."+k, "appears %d times, but takes one value", len(v)).withStatus(http.StatusBadRequest)
		}
	}
	return nil
}

// decode strictly reads a JSON body into v.
func decode(body []byte, v any) *problem {
	err := strictjson.Decode(body, v)
	if err == nil {
		return nil
	}
	location, message := "body", err.Error()
	if e, ok := err.(*strictjson.Error); ok {
		message = e.Message
		if e.Path != "" {
			location = "body." + e.Path
		}
		if e.TooMany {
			return invalidAt(location, "%s", message)
		}
	}
	return invalidAt(location, "%s", message).withStatus(http.StatusBadRequest)
}
