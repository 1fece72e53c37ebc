package pipeline

import (
	"context"
	"strings"
	"time"

	"holdfast/client"
)

// RateClass selects one of the cluster-wide rate limits.
type RateClass uint8

// The classes. A request counts against exactly one.
const (
	RateGeneral   RateClass = iota // per user; per address on a public route
	RateAuth                       // failures per address (see Failed); add the account with Limit
	RateMCP                        // per principal
	RateFiles                      // per principal
	RateWorkspace                  // per principal
	RateFollowUp                   // as RateGeneral, for what continues a counted request: waits, logs, refreshes
	RateNone                       // exempt
)

func (c RateClass) String() string {
	return [...]string{"general", "auth", "mcp", "files", "workspace", "follow_up", "none"}[c]
}

// Prefixes of the keys that anyone can bring into being.
const (
	addressPrefix  = "address:"
	UnknownAccount = "unknown:"
)

// Allowance is the state of a rate limit after a request.
type Allowance struct {
	Class     RateClass
	Limit     int // per minute; 0 if no limit applies
	Remaining int
	Reset     time.Duration // until Remaining next grows
	Refused   bool
	Prepaid   int  // further requests that the key's owner has already counted
	Report    bool // the key's first refusal on this node in a minute
}

// RateRequest asks a Limiter about one request.
type RateRequest struct {
	Class RateClass
	Key   string
	Limit int  // per minute; if 0, the one that is configured for Caller
	Peek  bool // only say whether a request would be refused

	Caller *Caller
}

// Anonymous reports whether the key needs no credential or account, so that there can
// be any number of them.
func (q RateRequest) Anonymous() bool {
	return strings.HasPrefix(q.Key, addressPrefix) || strings.HasPrefix(q.Key, UnknownAccount)
}

// Limiter counts one request for a key. A refused request does not count.
type Limiter func(context.Context, RateRequest) Allowance

// Admit counts a request against the caller's cluster-wide limit of a class.
func (p *Pipeline) Admit(ctx context.Context, c *Caller, class RateClass) (Allowance, error) {
	if class == RateNone || strings.HasPrefix(c.Principal, "local:") || Parent(ctx) != nil {
		return Allowance{}, nil
	}
	var own Allowance
	if t := c.Token.Terms; t != nil && t.RatePerMinute > 0 {
		var err error
		if own, err = p.take(ctx, RateRequest{Class: RateGeneral, Key: "own:token:" + c.Token.ID, Limit: t.RatePerMinute, Caller: c}); err != nil {
			return own, err
		}
	}
	q := RateRequest{Class: class, Key: c.Principal, Caller: c}
	switch {
	case class == RateAuth:
		if a, err := p.take(ctx, failuresOf(c, true)); err != nil {
			return a, err
		}
		q.Class, q.Key = RateGeneral, AddressKey(c.Source)
	case c.Task != nil: // an array that polls must not lock its owner out
		q.Class, q.Key = RateFollowUp, "tasks:"+c.Principal
	case c.Principal == "":
		q.Key = AddressKey(c.Source)
	}
	a, err := p.take(ctx, q)
	if err == nil && own.Limit > 0 && (a.Limit == 0 || own.Remaining < a.Remaining) {
		return own, nil
	}
	return a, err
}

func failuresOf(c *Caller, peek bool) RateRequest {
	return RateRequest{Class: RateAuth, Key: AddressKey(c.Source), Peek: peek, Caller: c}
}

// MayFail refuses a caller whose address has used up its failed attempts.
func (p *Pipeline) MayFail(ctx context.Context, c *Caller) error {
	_, err := p.take(ctx, failuresOf(c, true))
	return err
}

// Failed counts a wrong password or code against the caller's address.
func (p *Pipeline) Failed(ctx context.Context, c *Caller) {
	_, _ = p.take(ctx, failuresOf(c, false)) // the next MayFail refuses
}

// Limit counts a request for any key, such as "account:NAME".
func (p *Pipeline) Limit(ctx context.Context, class RateClass, key string) error {
	_, err := p.take(ctx, RateRequest{Class: class, Key: key, Caller: &Caller{}})
	return err
}

func (p *Pipeline) take(ctx context.Context, q RateRequest) (Allowance, error) {
	if p.Limiter == nil {
		return Allowance{}, nil
	}
	a := p.Limiter(ctx, q)
	if !a.Refused {
		return a, nil
	}
	if a.Report {
		p.Denied(q.Caller, "rate-limit."+q.Class.String(), strings.TrimPrefix(q.Key, "own:"), client.CodeRateLimited)
	}
	unit := "requests"
	if q.Peek {
		unit = "failed attempts"
	}
	err := Errorf(client.CodeRateLimited, "the %s rate limit of %d %s per minute is used up: try again in %v", q.Class, a.Limit, unit, a.Reset.Truncate(time.Second)+time.Second)
	err.RetryAfter, err.Allowance = a.Reset, a
	return a, err
}

// AddressKey treats an IPv6 /64 as one client, since a host can use all of it.
func AddressKey(source string) string {
	addr := Address(source)
	if addr.Is6() {
		network, _ := addr.Prefix(64)
		return addressPrefix + network.String()
	}
	return addressPrefix + addr.String()
}
