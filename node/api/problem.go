package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/pipeline"
)

const problemMediaType = "application/problem+json"

type problemType struct {
	status int
	title  string
}

// codes are the types of problems. A feature adds its own from its init function.
var codes = map[string]problemType{
	client.CodeInvalid:         {http.StatusUnprocessableEntity, "The request is not valid"},
	client.CodeNotFound:        {http.StatusNotFound, "Not found"},
	client.CodeConflict:        {http.StatusConflict, "Conflict with the current state"},
	client.CodeUnauthenticated: {http.StatusUnauthorized, "Not authenticated"},
	client.CodeForbidden:       {http.StatusForbidden, "Not allowed"},
	client.CodeGrantDenied:     {http.StatusForbidden, "The policy does not grant it"},
	client.CodeQueueFull:       {http.StatusTooManyRequests, "The queue is full"},
	client.CodeRateLimited:     {http.StatusTooManyRequests, "Too many requests"},
	client.CodeOverloaded:      {http.StatusTooManyRequests, "The server is overloaded"},
	client.CodeUnavailable:     {http.StatusServiceUnavailable, "Temporarily unavailable"},
	client.CodeTooLarge:        {http.StatusRequestEntityTooLarge, "Too large"},
	client.CodeTokenUsed:       {http.StatusConflict, "The token is used up"},
	client.CodeTokenExpired:    {http.StatusUnauthorized, "The token has expired"},
	client.CodeWorkerSilent:    {http.StatusServiceUnavailable, "The worker cannot be reached"},
	client.CodeStaleTooOld:     {http.StatusServiceUnavailable, "The node's state is too old"},
	client.CodeInternal:        {http.StatusInternalServerError, "Internal error"},
}

// problem is a refusal on its way to the caller.
type problem struct {
	client.Problem
	retryAfter time.Duration // 429 and 503; at least a second in the header
	cause      error         // for the log, never for the caller
	effect     string        // for the audit, if its code would tell it wrong
}

// What a refusal says nothing of: that the change was made all the same, or may have
// been, because the caller went away or time ran out while it was under way.
const (
	effectOK      = "ok"
	effectUnknown = "unknown"
)

// outcome is what the audit records.
func (p *problem) outcome() string { return cmp.Or(p.effect, p.code()) }

func (p *problem) withEffect(effect string) *problem {
	p.effect = effect
	return p
}

func (p *problem) Error() string { return p.Problem.Error() }

// Unwrap gives the cause.
func (p *problem) Unwrap() error { return p.cause }

func (p *problem) setHeaders(h http.Header) {
	switch p.Status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		s := max(1, int64(math.Ceil(p.retryAfter.Seconds())))
		h.Set("Retry-After", strconv.FormatInt(s, 10))
	case http.StatusUnauthorized:
		h.Set("WWW-Authenticate", cmp.Or(h.Get("WWW-Authenticate"), `Bearer realm="holdfast"`))
	}
}

func newProblem(code, format string, args ...any) *problem {
	c := cmp.Or(codes[code], codes[client.CodeInternal])
	return &problem{Problem: client.Problem{
		Type:   client.ProblemPrefix + code,
		Title:  c.title,
		Status: c.status,
		Detail: fmt.Sprintf(format, args...),
	}}
}

// invalidAt is an invalid request with the place of its fault.
func invalidAt(location, format string, args ...any) *problem {
	p := newProblem(client.CodeInvalid, client.SeeErrors)
	p.Errors = []client.ProblemField{{Location: location, Message: fmt.Sprintf(format, args...)}}
	return p
}

func (p *problem) withReason(reason string) *problem {
	p.Reason = reason
	return p
}

func (p *problem) withStatus(status int) *problem {
	p.Status = status
	return p
}

// code is the type without its prefix.
func (p *problem) code() string { return p.Type[len(client.ProblemPrefix):] }

// asProblem turns any error into what the caller may see of it; nil stays nil.
func asProblem(err error) *problem {
	if p, ok := errors.AsType[*problem](err); ok || err == nil {
		return p
	}
	if e, ok := errors.AsType[*pipeline.Error](err); ok {
		p := newProblem(e.Code, "%s", e.Detail)
		p.Title, p.retryAfter, p.cause = cmp.Or(e.Title, p.Title), e.RetryAfter, e.Cause
		return p.withReason(e.Reason)
	}
	if e, ok := errors.AsType[*fsm.RefusedError](err); ok {
		return fromResult(e.Result)
	}
	var p *problem
	switch {
	case errors.Is(err, ErrUnknownOutcome):
		p = newProblem(client.CodeUnavailable, "the request timed out and its outcome is unknown: retry with the same Idempotency-Key, or check first").withEffect(effectUnknown)
	case errors.Is(err, ErrWorkerSilent):
		p = newProblem(client.CodeWorkerSilent, "%s", behind(err, ErrWorkerSilent))
	case errors.Is(err, ErrNoLeader):
		p = newProblem(client.CodeUnavailable, "the cluster has no leader right now, and "+client.NothingChanged+": try again").withReason(client.ReasonNoLeader)
	case errors.Is(err, ErrStopping):
		p = newProblem(client.CodeUnavailable, "this node is shutting down: try another one").withEffect(effectUnknown)
	case errors.Is(err, ErrTooLarge):
		p = newProblem(client.CodeTooLarge, "a batch must fit in one log entry of 512 KiB: split it, or use a stream")
	case errors.Is(err, ErrOverloaded):
		p = newProblem(client.CodeOverloaded, "the node is overloaded, and nothing was changed: try again later")
	case errors.Is(err, ErrTooStale):
		p = newProblem(client.CodeStaleTooOld, "this node's state is older than max_age: try another node, a larger max_age, or a linearizable read")
	case errors.Is(err, ErrNotFound):
		p = newProblem(client.CodeNotFound, "%s", behind(err, ErrNotFound))
	case errors.Is(err, ErrInvalid):
		p = newProblem(client.CodeInvalid, "%s", behind(err, ErrInvalid))
	case errors.Is(err, ErrConflict):
		p = newProblem(client.CodeConflict, "%s", behind(err, ErrConflict))
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		p = newProblem(client.CodeUnavailable, "the cluster did not respond in time: try again").withEffect(effectUnknown)
	default:
		p = newProblem(client.CodeInternal, "internal error; see the node's log")
	}
	p.cause = err
	return p
}

// behind is what an error says behind the kind that it was given: the title says
// the kind, and the caller knows what he asked for.
func behind(err, kind error) string {
	if _, text, ok := strings.Cut(err.Error(), kind.Error()+": "); ok {
		return text
	}
	return err.Error()
}

// fromResult turns a command's refusal into a problem, nil for none.
func fromResult(r fsm.Result) *problem {
	detail := func(def string) string {
		if r.Detail != "" {
			return r.Detail
		}
		return def
	}
	switch r.Code {
	case fsm.OK:
		return nil
	case fsm.CodeInvalid:
		return newProblem(client.CodeInvalid, "%s", detail("the cluster refused it as malformed"))
	case fsm.CodeNotFound:
		return newProblem(client.CodeNotFound, "%s", detail("the resource does not exist"))
	case fsm.CodeUnavailable:
		return newProblem(client.CodeUnavailable, "%s (%s)", detail("try again shortly"), client.NothingChanged).withReason(client.ReasonNoEffect)
	case fsm.CodeConflict, fsm.CodeExists:
		return newProblem(client.CodeConflict, "%s", detail("the state no longer allows it"))
	case fsm.CodeQueueFull:
		return newProblem(client.CodeQueueFull, "%s: try again later", detail("the queue is full"))
	case fsm.CodeForbidden:
		return newProblem(client.CodeForbidden, "%s", detail("the node was removed, or was never admitted"))
	case fsm.CodeTokenBad:
		return newProblem(client.CodeUnauthenticated, "%s", detail("no such token"))
	case fsm.CodeTokenExpired:
		return newProblem(client.CodeTokenExpired, "%s", detail("the token has expired"))
	case fsm.CodeTokenUsed:
		return newProblem(client.CodeTokenUsed, "%s", detail("the token has no uses left"))
	}
	p := newProblem(client.CodeInternal, "internal error; see the node's log")
	p.cause = fmt.Errorf("unknown result code %d: %s", r.Code, r.Detail)
	return p
}

// write sends the problem.
func (p *problem) write(w http.ResponseWriter) {
	p.setHeaders(w.Header())
	w.Header().Set("Content-Type", problemMediaType)
	w.WriteHeader(p.Status)
	b, err := json.Marshal(&p.Problem)
	if err != nil {
		return // strings and numbers always encode
	}
	_, _ = w.Write(append(b, '\n')) // the caller may be gone
}
