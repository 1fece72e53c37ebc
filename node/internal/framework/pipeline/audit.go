package pipeline

import (
	"cmp"
	"context"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/audit"
)

// Audit is the node's audit log.
type Audit interface {
	Begin(ctx context.Context) error
	// These pass a record's namespace on to security events.
	EndRecord(r audit.Record, namespace string)
	NoteRecord(r audit.Record, namespace string)
	Miss()
}

// PersonalToken returns the token for the records of a caller whose Principal does not name it, or "".
// For a task, that is the token which submitted the first job of its chain.
func (p *Pipeline) PersonalToken(c *Caller) string {
	if c.Task != nil {
		return c.Task.Spec.JobSocket.Token
	}
	if !c.Personal() {
		return ""
	}
	return c.Token.ID
}

var bearerToken = lazyregexp.New(`^(?i:bearer) hf_([a-z2-7]{10})_`)

// triedToken returns the ID in a refused credential. Anybody can claim one, so it is no principal.
func (p *Pipeline) triedToken(c *Caller) string {
	if len(c.Authorization) != 1 {
		return ""
	}
	match := bearerToken().FindStringSubmatch(c.Authorization[0])
	if match == nil {
		return ""
	}
	return match[1]
}

func (p *Pipeline) recordOf(c *Caller, action, target, outcome string) audit.Record {
	return audit.Record{Principal: c.Principal, Token: p.PersonalToken(c), Source: c.Source, Action: action, Target: target, Outcome: outcome}
}

// Note records what a caller has done beside its request's own record, or counts it if the log has no capacity.
func (p *Pipeline) Note(c *Caller, action, target, outcome string) {
	p.Audit.NoteRecord(p.recordOf(c, action, target, outcome), "")
}

// eventNamespace returns where an action took place, or "" if it was cluster-wide.
func (p *Pipeline) eventNamespace(c *Caller, action string) string {
	if namespace := cmp.Or(c.ObjectNamespace, p.NamespaceOf(c, action, Resource{})); namespace != fsm.AllNamespaces {
		return namespace
	}
	return ""
}

// Limits on one principal's recorded refusals, which must not fill the disk
// that the audit log shares with the Raft log.
const (
	denialsPerSecond = 1
	DenialBurst      = 100
	MaxDeniedTarget  = 256 // bytes
)

// Begin reserves the audit record of a mutation. If it fails, the mutation must
// not happen; otherwise End must be called exactly once.
func (p *Pipeline) Begin(ctx context.Context) error {
	if err := p.Audit.Begin(ctx); err != nil {
		return &Error{Code: client.CodeUnavailable, Reason: client.ReasonNoEffect, Cause: err,
			Detail: "this node cannot write its audit log, so that " + client.NothingChanged + ": try another node, and tell its operator"}
	}
	return nil
}

// End writes the record that Begin reserved.
func (p *Pipeline) End(c *Caller, action, target, outcome string) {
	p.Audit.EndRecord(p.recordOf(c, action, target, outcome), p.eventNamespace(c, action))
}

// Denied records a refusal, or only counts it if the caller has had too many.
func (p *Pipeline) Denied(c *Caller, action, target, outcome string) {
	if ok, _ := p.denials.take(c.Principal, 1, p.now()); !ok {
		p.Audit.Miss()
		return
	}
	p.Audit.NoteRecord(p.recordOf(c, action, redact(target), outcome), p.eventNamespace(c, action))
}

// tokenSecrets matches a whole token pasted where its ID belongs.
var tokenSecrets = lazyregexp.New(`(hf_[a-z2-7]{10}_|hfj_)[a-z2-7]+`)

// HideTokens removes the secret part of the cluster's tokens from a text.
func HideTokens(text string) string { return tokenSecrets().ReplaceAllString(text, "$1...") }

// digestInPath matches the digest of a blob, with which a reader of the log could download it.
var digestInPath = lazyregexp.New(`(/[0-9a-f]{12})[0-9a-f]{52}`)

func redact(target string) string {
	target = digestInPath().ReplaceAllString(HideTokens(target), "$1...")
	return target[:min(len(target), MaxDeniedTarget)]
}
