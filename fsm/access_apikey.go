package fsm

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// TokenTerms are what feature level 2 adds to an API token. They never change.
type TokenTerms struct {
	Namespace     string        `cbor:"1,keyasint,omitempty"` // confines the token; "default" is spelled out
	CustomRole    string        `cbor:"2,keyasint,omitempty"` // with RoleNone
	Scopes        []string      `cbor:"3,keyasint,omitempty"` // actions; empty allows all that its roles hold
	Addresses     []string      `cbor:"4,keyasint,omitempty"` // CIDR ranges; empty allows any
	RatePerMinute int           `cbor:"5,keyasint,omitempty"`
	RotateEvery   time.Duration `cbor:"6,keyasint,omitempty"`
	// Delegated means that its creator was no cluster admin. The policy ignores
	// the token's name, which the creator could have chosen to match a rule.
	Delegated bool `cbor:"7,keyasint,omitempty"`
	// Personal makes the token act as the user who created it, and end with their account.
	Personal bool `cbor:"8,keyasint,omitempty"`
	// Worker makes a join token admit worker-only nodes.
	Worker bool `cbor:"20,keyasint,omitempty"`
	// Ephemeral makes those workers leave the cluster when they stop or stay lost.
	Ephemeral bool `cbor:"108,keyasint,omitempty"`
	// Replaces makes that worker the successor of a node. See Succession.
	Replaces NodeID `cbor:"109,keyasint,omitempty"`
}

// TokenRotation is a token's latest rotation.
type TokenRotation struct {
	At            int64     `cbor:"1,keyasint"`
	Previous      [32]byte  `cbor:"2,keyasint"` // hash of the secret that was replaced
	PreviousUntil int64     `cbor:"3,keyasint"`
	Request       RequestID `cbor:"4,keyasint"`
}

// TermsOrZero returns the token's terms, which are zero for a plain token.
func (t TokenView) TermsOrZero() TokenTerms {
	if t.Terms == nil {
		return TokenTerms{}
	}
	return *t.Terms
}

// RoleName returns the name of the token's built-in or custom role.
func (t TokenView) RoleName() string {
	if t.TermsOrZero().Worker {
		return WorkerRole
	}
	return cmp.Or(t.TermsOrZero().CustomRole, t.Role.String())
}

// RotationDue returns when the token must be rotated, in Unix ns, or 0 for never.
func (t TokenView) RotationDue() int64 {
	every := int64(t.TermsOrZero().RotateEvery)
	switch {
	case every == 0:
		return 0
	case t.Rotation != nil:
		return t.Rotation.At + every
	}
	return t.CreatedAt + every
}

// FindToken returns the token with an ID.
func FindToken(r Reader, id string) (TokenView, bool) {
	t, ok := tokens.Get(r, id)
	return TokenView(t), ok
}

func (c *CreateToken) featureLevel() uint32 {
	if c.Terms != nil && c.Terms.Replaces != "" {
		return SuccessionLevel
	}
	if c.Terms != nil && c.Terms.Ephemeral {
		return EphemeralLevel
	}
	if c.Creator != "" || c.Terms != nil && c.Terms.Personal {
		return tokenCreatorLevel
	}
	if c.Terms != nil || c.Role == RoleAuditor || c.Role == RoleNone {
		return tokenTermsLevel
	}
	return BaseFeatureLevel
}

func (m *machine) checkTerms(t *TokenTerms) Result {
	if t == nil {
		return Result{}
	}
	if most := m.limits.Tokens / tenantShare; t.Delegated && t.Namespace != "" && m.countLiveTokens(t.Namespace) >= most {
		return refuse(CodeConflict, "namespace %q has too many tokens (max %d): revoke some", t.Namespace, most)
	}
	if r := m.RequireNamespace(NamespaceName(t.Namespace)); r.Code != OK || t.CustomRole == "" {
		return r
	}
	return m.RequireRole(t.CustomRole)
}

// maxPersonalTokens is per user. All personal tokens together get half of the cluster's.
const maxPersonalTokens = 20

func (m *machine) checkPersonal(c *CreateToken) Result {
	if c.Terms == nil || !c.Terms.Personal {
		return Result{}
	}
	name, isUser := strings.CutPrefix(c.Creator, "user:")
	if u, ok := Users.Get(m, name); !isUser || !ok || u.Disabled {
		return refuse(CodeInvalid, "a personal token needs an active user")
	}
	own, all := 0, 0
	for t := range tokens.Scan(m, "", "") {
		if t.Terms != nil && t.Terms.Personal && (t.Expires == 0 || t.Expires > m.now) {
			all++
			if o, _ := TokenOrigins.Get(m, t.ID); o.Owner == c.Creator {
				own++
			}
		}
	}
	if own >= maxPersonalTokens || all >= m.limits.Tokens/2 {
		return refuse(CodeConflict, "too many personal tokens (max %d per user, %d in all): revoke some", maxPersonalTokens, m.limits.Tokens/2)
	}
	return Result{}
}

func (m *machine) countLiveTokens(namespace string) (n int) {
	for t := range tokens.Scan(m, "", "") {
		if t.Terms != nil && t.Terms.Namespace == namespace && (t.Expires == 0 || t.Expires > m.now) {
			n++
		}
	}
	return n
}

// dropToken deletes a token and the rows that refer to it.
func (m *machine) dropToken(id string) bool {
	m.rememberToken(id)
	m.recordLastSecret(id)
	DropBindings(m, "token:"+id)
	TokenUsages.Delete(m, id)
	TokenOrigins.Delete(m, id)
	Suspensions.Delete(m, KeyOf(OwnedToken, id))
	return tokens.Delete(m, id)
}

// RotateToken gives a token a new secret. The old one works during the overlap.
// Without one, the keys that the token has issued are suspended.
type RotateToken struct {
	ID      string        `cbor:"1,keyasint"`
	Hash    [32]byte      `cbor:"2,keyasint"`
	Overlap time.Duration `cbor:"3,keyasint,omitempty"`
	// Request is the same when a client retries after a lost response. The retry
	// replaces only the secret that nobody received.
	Request RequestID `cbor:"4,keyasint"`
	// Presented is the hash of the secret with which a token rotates itself.
	Presented *[32]byte `cbor:"5,keyasint,omitempty"`
}

func (c *RotateToken) validate() error {
	if c.Hash == [32]byte{} || c.Overlap < 0 || c.Overlap > MaxDuration {
		return fmt.Errorf("a rotation needs a hash, and an overlap of at most %v", MaxDuration)
	}
	return nil
}

// CmdRotateToken applies a RotateToken.
var CmdRotateToken = DefineCommand(51, "rotate_token", 2, func(tx *Tx, c *RotateToken) Result {
	t, ok := tokens.Get(tx, c.ID)
	if !ok || t.Role == RoleNode {
		return refuse(CodeNotFound, "no API token %q", c.ID)
	}
	if t.Expires != 0 && t.Expires <= tx.Now() {
		renewable := tx.cluster.Level >= InventoryLevel && !TokenView(t).TermsOrZero().Personal
		if renewable {
			return refuse(CodeConflict, "token %s has expired: run 'holdfast token renew' first, or create a new one", c.ID)
		}
		return refuse(CodeConflict, "token %s has expired: create a new one", c.ID)
	}
	current := c.Presented != nil && *c.Presented == t.Hash
	if retry := t.Rotation != nil && t.Rotation.Request == c.Request && !current; !retry {
		if c.Presented != nil && !current {
			return refuse(CodeConflict, "this secret of token %s was already replaced: use the new one", c.ID)
		}
		t.Rotation = &TokenRotation{At: tx.Now(), Previous: t.Hash, PreviousUntil: tx.Now() + int64(c.Overlap), Request: c.Request}
		if c.Overlap == 0 {
			tx.suspendAfterRotation(KeyOf(OwnedToken, t.ID))
		}
	}
	t.Hash = c.Hash
	tokens.Put(tx, t)
	tx.changes = append(tx.changes, Change{Kind: ChangeToken})
	return Result{}
})

// TokenOrigin says who created a token. Tokens from before feature level 3 have none.
type TokenOrigin struct {
	ID      string `cbor:"1,keyasint"`
	Creator string `cbor:"2,keyasint"`
	// Owner is the creator or, if that is a token, that token's Owner. It leads to the
	// person even after the tokens in between are revoked.
	Owner string `cbor:"3,keyasint"`
	Join  bool   `cbor:"4,keyasint,omitempty"` // backups leave out join tokens
}

// TokenOrigins is keyed by token ID.
var TokenOrigins = DefineTable(Table[TokenOrigin]{
	Name: "token_origins", Section: 53, Level: 3,
	Key: func(o TokenOrigin) string { return o.ID }, Local: func(o TokenOrigin) bool { return o.Join },
})

func ownerBehind(r Reader, creator string) string {
	if id, ok := strings.CutPrefix(creator, "token:"); ok {
		if o, ok := TokenOrigins.Get(r, id); ok {
			return o.Owner
		}
		if f, _ := FormerOwners.Get(r, creator); f.Owner != "" { // it was revoked during its request
			return f.Owner
		}
	}
	return creator
}

// TokenUsage counts a token's requests.
type TokenUsage struct {
	ID       string `cbor:"1,keyasint"`
	Count    uint64 `cbor:"2,keyasint"`
	LastUsed int64  `cbor:"3,keyasint"`
}

// Plus returns the sum of two usages of one token.
func (u TokenUsage) Plus(o TokenUsage) TokenUsage {
	return TokenUsage{ID: cmp.Or(u.ID, o.ID), Count: u.Count + o.Count, LastUsed: max(u.LastUsed, o.LastUsed)}
}

// TokenUsages holds the usage that nodes have reported so far.
var TokenUsages = DefineTable(Table[TokenUsage]{Name: "token_usage", Section: 48, Level: 2, Key: func(u TokenUsage) string { return u.ID }})

// AddTokenUsage adds what one node has counted since its last report.
type AddTokenUsage struct {
	Usage []TokenUsage `cbor:"1,keyasint"`
}

// CmdAddTokenUsage applies an AddTokenUsage.
var CmdAddTokenUsage = DefineCommand(52, "add_token_usage", 2, func(tx *Tx, c *AddTokenUsage) Result {
	for _, u := range c.Usage {
		if _, ok := tokens.Get(tx, u.ID); ok {
			old, _ := TokenUsages.Get(tx, u.ID)
			TokenUsages.Put(tx, old.Plus(u))
		}
	}
	return Result{}
})
