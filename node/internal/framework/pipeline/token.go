package pipeline

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/auth"
)

const (
	// RotateSelf is the only action of a token that is overdue for rotation.
	RotateSelf = "rotate-own-token"
	// rotationGrace is how long an overdue token can still rotate itself.
	rotationGrace = 7 * 24 * time.Hour
)

// applyToken narrows the caller by its token's terms.
func (c *Caller) applyToken(v fsm.View, id string) error {
	t, ok := fsm.FindToken(v, id)
	if !ok {
		return errors.New("the token was revoked")
	}
	terms := t.TermsOrZero()
	c.Token, c.Role, c.CustomRole, c.Confined = t, t.Role, terms.CustomRole, cmp.Or(terms.Namespace, c.Confined)
	if c.Scopes == nil {
		c.Scopes = terms.Scopes
	} else if terms.Scopes != nil {
		c.Scopes = slices.DeleteFunc(slices.Clone(c.Scopes), func(s string) bool { return !slices.Contains(terms.Scopes, s) })
	}
	return nil
}

// Personal reports whether the credential is a personal token.
func (c *Caller) Personal() bool { return c.Token.Terms != nil && c.Token.Terms.Personal }

// MayIssueCredentials refuses a personal token. It has passed no second factor, and what
// it issued would outlive its expiry, its revocation and its user's account. It also
// refuses the secret that a rotation has replaced, for what it issued would outlive the overlap.
func (c *Caller) MayIssueCredentials() error {
	if c.Personal() {
		return Errorf(client.CodeForbidden, "a personal token cannot create tokens or users, or change how anybody signs in: run 'holdfast login', or use an admin's API token")
	}
	return c.RequireCurrentSecret(c.Token)
}

// PresentedSecret returns the hash of the token's secret that the caller has sent, if any.
func (c *Caller) PresentedSecret() (hash [32]byte, sent bool) {
	_, bearer, _ := strings.Cut(strings.Join(c.Authorization, ""), " ")
	_, secret, err := auth.ParseToken(strings.TrimSpace(bearer))
	return secret.Hash(), err == nil
}

// RequireCurrentSecret refuses to issue a credential if a rotation of the caller's token, as given, has replaced the caller's secret.
func (c *Caller) RequireCurrentSecret(t fsm.TokenView) error {
	if hash, sent := c.PresentedSecret(); !sent || t.Rotation == nil || hash == t.Hash {
		return nil
	}
	return Errorf(client.CodeForbidden, "the rotation of token %s at %s UTC has replaced this secret, so it cannot issue keys or change how anybody signs in: use the new secret",
		t.ID, time.Unix(0, t.Rotation.At).UTC().Format(time.DateTime))
}

// suspendedError refuses a suspended token.
type suspendedError struct {
	id     string
	causes fsm.SuspensionCauses
}

func (e *suspendedError) Error() string {
	if e.causes == fsm.PasswordReset {
		return fmt.Sprintf("the token is suspended, because %s: if it is yours, sign in and run 'holdfast token confirm %s'", e.causes, e.id)
	}
	return fmt.Sprintf("the token is suspended, because %s: ask an admin to transfer it, or for a new one", e.causes)
}

// Holder returns the principal to store with a link or other derived credential, and to
// pass to Resolve when that is used. It ends with a personal token, unlike Principal.
func (c *Caller) Holder() string {
	if c.Personal() {
		return "token:" + c.Token.ID
	}
	return c.Principal
}

func (c *Caller) inScope(action string) bool {
	return c.Scopes == nil || names(c.Scopes, action)
}

// overdue returns for how long the caller's token has been due for rotation.
func (p *Pipeline) overdue(c *Caller) time.Duration {
	due := c.Token.RotationDue()
	if due == 0 {
		return 0
	}
	return time.Duration(max(p.now().UnixNano(), p.State.Now()) - due)
}

func (c *Caller) checkAddress() error {
	if t := c.Token.Terms; t != nil && len(t.Addresses) > 0 && !InRanges(Address(c.Source), t.Addresses) {
		return fmt.Errorf("the token is not allowed from the address %s", c.Source)
	}
	return nil
}

// Address returns the IP address of "host" or "host:port". It is invalid for a
// unix socket.
func Address(source string) netip.Addr {
	addr, _ := netip.ParseAddr(source)
	if withPort, err := netip.ParseAddrPort(source); err == nil {
		addr = withPort.Addr()
	}
	return addr.Unmap().WithZone("")
}

// ParseRange reads a CIDR range or a single IP address.
func ParseRange(s string) (netip.Prefix, error) {
	prefix, err := netip.ParsePrefix(s)
	if addr, single := netip.ParseAddr(s); single == nil {
		prefix, err = addr.Unmap().Prefix(addr.Unmap().BitLen())
	}
	if err != nil || prefix.Addr().Is4In6() {
		return prefix, fmt.Errorf("%.64q is not an IP address or a range such as 192.0.2.0/24", s)
	}
	return prefix.Masked(), nil
}

// InRanges reports whether one of the ranges contains an address.
func InRanges(addr netip.Addr, ranges []string) bool {
	return slices.ContainsFunc(ranges, func(s string) bool {
		prefix, err := ParseRange(s)
		return err == nil && prefix.Contains(addr)
	})
}
