package fsm

import "errors"

// RenewToken moves the expiry of an API token to a later time. The token may have expired.
type RenewToken struct {
	ID      string `cbor:"1,keyasint"`
	Expires int64  `cbor:"2,keyasint"`
}

func (c *RenewToken) validate() error {
	if c.Expires <= 0 {
		return errors.New("a renewal needs an expiry")
	}
	return validateText("token's ID", c.ID, 1, maxKeyBytes)
}

// CmdRenewToken applies a RenewToken.
var CmdRenewToken = DefineCommand(112, "renew_token", 11, func(tx *Tx, c *RenewToken) Result {
	t, ok := tokens.Get(tx, c.ID)
	switch {
	case !ok:
		return refuse(CodeNotFound, "no token %q", c.ID)
	case t.Role == RoleNode:
		return refuse(CodeConflict, "token %s is a join token, which cannot be renewed: create a new one", c.ID)
	case TokenView(t).TermsOrZero().Personal:
		return refuse(CodeConflict, "token %s is personal: its user can create a new one, which reaches the same work", c.ID)
	case t.Expires == 0:
		return refuse(CodeConflict, "token %s never expires, so it needs no renewal", c.ID)
	case c.Expires < t.Expires || c.Expires <= tx.Now():
		return refuse(CodeConflict, "a renewal cannot shorten the life of token %s: choose a later expiry, or revoke it", c.ID)
	}
	if expired := t.Expires <= tx.Now(); expired { // it counts against its namespace's share again
		if r := tx.checkTerms(t.Terms); r.Code != OK {
			return r
		}
	}
	t.Expires = c.Expires
	tokens.Put(tx, t)
	tx.changes = append(tx.changes, Change{Kind: ChangeToken})
	return Result{}
})
