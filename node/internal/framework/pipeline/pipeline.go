package pipeline

import (
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/fsm"
)

// Pipeline is one node's request pipeline. A feature may wrap or extend the
// exported fields in its constructor; they must not change after that.
type Pipeline struct {
	Identify Identifier
	// Decide reports whether the caller's roles hold an action, and whether
	// only on resources that the caller owns.
	Decide func(c *Caller, action string, r Resource) (allowed, ownOnly bool)
	// Guards can refuse what Decide allows. They also run on every Recheck.
	Guards []func(c *Caller, action string, r Resource) error
	Audit  Audit
	// Available, if set, refuses the actions that this node cannot serve yet, whoever asks.
	Available func(action string) error
	// State has tokens' terms, custom roles and bindings; nil means none.
	State *fsm.State
	// ActAsOwner turns the caller of a personal token into its user; nil refuses them.
	ActAsOwner func(*Caller) error
	// OnSuspended, if set, is told when a client has presented the right secret of a suspended token.
	OnSuspended func(tokenID, source string)
	// Limiter enforces the cluster-wide rate limits; nil means none.
	Limiter Limiter

	now     func() time.Time
	actions map[string]definition
	base    Policy
	rates   *rates
	denials *rates
	reads   readLog
}

// New returns a pipeline in which base decides the actions that have no rule
// of their own. Call SetRate before the first request.
func New(identify Identifier, base Policy, audit Audit, now func() time.Time) *Pipeline {
	p := &Pipeline{
		Identify: identify, Audit: audit, now: now, base: base,
		actions: map[string]definition{}, denials: newRates(denialsPerSecond, DenialBurst), reads: newReadLog(),
	}
	p.Decide = p.decideByRoles
	return p
}

// SetRate sets the rate limit of each principal on this node.
func (p *Pipeline) SetRate(perSecond float64, burst int) { p.rates = newRates(perSecond, burst) }

// Charge counts n requests or tasks against the caller's rate limit, all or none.
func (p *Pipeline) Charge(c *Caller, n int) error {
	ok, retry := p.rates.take(c.Principal, n, p.now())
	if ok {
		return nil
	}
	err := Errorf(client.CodeRateLimited, "%g requests or tasks a second are the most for one principal on one node: slow down, or use more nodes", p.rates.limit)
	err.RetryAfter = retry
	return err
}

// Error is a refusal that the caller may see. Each transport renders it in its
// own format; features return it too.
type Error struct {
	Code       string // a problem code, such as client.CodeNotFound
	Title      string // replaces that of the code, where it would mislead
	Detail     string
	Reason     string // optional; see client.Problem
	RetryAfter time.Duration
	Cause      error     // logged, never shown
	Allowance  Allowance // of the rate limit that refused, if any
}

// Errorf returns an Error with a formatted detail.
func Errorf(code, format string, args ...any) *Error {
	return &Error{Code: code, Detail: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Detail }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Cause }
