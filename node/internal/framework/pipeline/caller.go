package pipeline

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
)

// RecheckInterval is how long an idle stream can outlive its credential or role.
const RecheckInterval = time.Second

// ErrNoLeader means that the cluster could not be asked. From an Identifier it
// is not the caller's failure: this node's state may lack the credential.
var ErrNoLeader = errors.New("no leader")

// Credential is what a client presented.
type Credential struct {
	Source        string        // the client's address
	Authorization []string      // as in the HTTP header: "Bearer TOKEN"
	HTTP          *http.Request // nil on other transports
	Requested     string        // the namespace that the request names, if any
	Established   bool          // it was accepted earlier, for a stream that is still open
}

// Caller is who makes a request. On a public route it has no Principal or Role.
type Caller struct {
	Credential

	// Set by an Identifier.
	Principal  string   // such as token:ID, user:NAME or local:UID
	Role       fsm.Role // its own role, without bindings: authorize with Check instead
	CustomRole string   // see SetRole
	Groups     []string
	Session    string    // ID of a user's session
	StepUpAt   time.Time // when the user last proved a second factor that counts for step-up
	Confined   string    // if set, the only namespace that the credential reaches
	Scopes     []string  // unless nil, the only actions that the credential allows
	// NeedsMFA lists the roles, or "*" for all, whose bindings in a namespace lie dormant
	// because the user has no second factor.
	NeedsMFA []string
	// Task is set if one of Principal's tasks makes the request, through its socket.
	Task *Task

	// Set by Resolve.
	Namespace string // of the request, with "default" spelled out
	Roles     []HeldRole
	Dormant   []HeldRole    // see NeedsMFA
	Token     fsm.TokenView // if the credential is a token; a personal one's Principal is its user

	// ObjectNamespace is set by a handler whose object may be outside Namespace. It
	// labels the security event, and authorizes nothing.
	ObjectNamespace string
}

// Task is a running attempt that acts for its owner.
type Task struct {
	fsm.ParentAttempt
	Spec *fsm.Spec
	// Offered are the host paths that it has besides its mounts, according to its node.
	Offered []fsm.PathAccess
}

// Identifier fills in a Caller from its Credential. On failure it may still set
// Principal, for the audit log. An error with a RetryAfter() time.Duration
// method means too many failures; one whose Expired() is true, an expired token.
type Identifier func(context.Context, *Caller) error

// Authenticate identifies the holder of a credential, and audits a failure.
func (p *Pipeline) Authenticate(ctx context.Context, cred Credential) (*Caller, error) {
	cred.Established = cred.Established || Parent(ctx) != nil
	c := &Caller{Credential: cred}
	err := p.Identify(ctx, c)
	if err == nil {
		err = p.Resolve(c)
	}
	if err == nil {
		err = c.checkAddress()
	}
	if err == nil {
		return c, nil
	}
	if suspended, ok := errors.AsType[*suspendedError](err); ok && p.OnSuspended != nil && !cred.Established {
		p.OnSuspended(suspended.id, c.Source)
	}
	var limited interface{ RetryAfter() time.Duration }
	if errors.As(err, &limited) { // not audited: the failures that used up the limit were
		return nil, &Error{Code: client.CodeRateLimited, Detail: err.Error() + ": wait, and check the token", RetryAfter: limited.RetryAfter()}
	}
	if errors.Is(err, ErrNoLeader) {
		return nil, err
	}
	code, request := client.CodeUnauthenticated, "rpc"
	var old interface{ Expired() bool }
	if errors.As(err, &old) && old.Expired() {
		code = client.CodeTokenExpired
	}
	if r := cred.HTTP; r != nil {
		request = redact(r.Method + " " + r.URL.Path)
	}
	record := p.recordOf(c, request, "", code)
	record.Token = cmp.Or(p.triedToken(c), record.Token)
	p.Audit.NoteRecord(record, "")
	return nil, Errorf(code, "%s", err)
}

// Recheck authenticates and authorizes a caller again, and returns it as it is
// now: a credential can be revoked or expire, and a role can change.
func (p *Pipeline) Recheck(ctx context.Context, c *Caller, action string, r Resource) (*Caller, error) {
	cred := c.Credential
	cred.Established = true
	now, err := p.Authenticate(ctx, cred)
	if err != nil {
		return nil, err
	}
	if err := p.Authorize(now, action, r); err != nil {
		return now, err
	}
	// The handler checked the owner only once, against the earlier roles.
	_, wasOwnOnly := p.Decide(c, action, r)
	if _, ownOnly := p.Decide(now, action, r); ownOnly && !wasOwnOnly {
		p.Denied(now, action, r.Name, client.CodeForbidden)
		return now, Errorf(client.CodeForbidden, "the roles of %s have changed, and now allow %s only on its own objects", now.Principal, action)
	}
	return now, nil
}

// Watch returns a context that is cancelled, with the refusal as its cause,
// once Recheck fails on the current resource. The caller must call stop.
func (p *Pipeline) Watch(ctx context.Context, c *Caller, action string, resource func() Resource) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-time.After(RecheckInterval):
				if _, err := p.Recheck(ctx, c, action, resource()); err != nil {
					cancel(err)
				}
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		watch.Wait()
	}
}
