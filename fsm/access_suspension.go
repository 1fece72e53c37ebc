package fsm

import (
	"slices"
	"strings"
)

// SuspensionCauses is a set of reasons for which a key does not work. The bits are stored.
type SuspensionCauses uint8

// The causes. A transfer ends all of them but PasswordReset.
const (
	IssuerDeleted    SuspensionCauses = 1 << iota // the user behind it
	IssuerRevoked                                 // a token from which it descends
	IssuerDisabled                                // the user behind it, until they are enabled
	IssuerLostRights                              // some that it gives, until the issuer holds them all
	IssuerSuspended                               // it descends from a token with IssuerLostRights
	IssuerRotated                                 // a token from which it descends, without an overlap
	PasswordReset                                 // of a personal token's user, until they confirm the token
)

// MayBeStolen are the causes after which a key may be one that a thief has issued.
const MayBeStolen = IssuerRevoked | IssuerRotated

// String gives the most lasting cause as a clause, or "" for none.
func (c SuspensionCauses) String() string {
	switch {
	case c&IssuerDeleted != 0:
		return "its issuer was deleted"
	case c&IssuerRevoked != 0:
		return "its issuer was revoked"
	case c&IssuerRotated != 0:
		return "its issuer was rotated without an overlap"
	case c&PasswordReset != 0:
		return "its user's password was reset"
	case c&IssuerDisabled != 0:
		return "its issuer is disabled"
	case c&IssuerLostRights != 0:
		return "its issuer has lost rights that it gives"
	case c&IssuerSuspended != 0:
		return "its issuer is suspended"
	}
	return ""
}

// KeySuspension keeps an IssuedKey or a personal token from working. It records an event, and is not derived from what the
// issuer holds now: so a key may have roles from others, and an upgrade suspends nothing.
type KeySuspension struct {
	Key    string           `cbor:"1,keyasint"`
	Causes SuspensionCauses `cbor:"2,keyasint"`
}

// Suspensions has a row for each suspended key, which goes with that key.
var Suspensions = DefineTable(Table[KeySuspension]{
	Name: "suspensions", Section: 95, Level: SuspensionLevel, Key: func(s KeySuspension) string { return s.Key },
})

// SuspensionOf returns why a key is suspended, or zero if it is not.
func SuspensionOf(r Reader, key string) SuspensionCauses {
	s, _ := Suspensions.Get(r, key)
	return s.Causes
}

func (m *machine) setSuspension(key string, causes SuspensionCauses) {
	switch causes {
	case SuspensionOf(m, key):
	case 0:
		Suspensions.Delete(m, key)
	default:
		Suspensions.Put(m, KeySuspension{key, causes})
	}
}

// suspendable returns the KeysUnder some principals, except the key that makes the call and its own.
func (m *machine) suspendable(principals ...string) map[string]bool {
	keys, caller := KeysUnder(m, principals...), m.Principal()
	if _, isKey := FindIssuedKey(m, caller); !isKey || !keys[caller] {
		return keys
	}
	spared, rest := KeysUnder(m, caller), map[string]bool{}
	for k := range IssuedKeys(m) {
		rest[k.Key] = keys[k.Key] && !spared[k.Key]
	}
	return rest
}

// suspendIssued follows the end of an issuer's access.
func (m *machine) suspendIssued(issuer string, cause SuspensionCauses) {
	if m.cluster.Level < SuspensionLevel {
		return
	}
	keys := m.suspendable(issuer)
	if len(keys) == 1 { // only the issuer, as for most tokens
		return
	}
	for k := range IssuedKeys(m) {
		if keys[k.Key] {
			m.setSuspension(k.Key, SuspensionOf(m, k.Key)|cause)
		}
	}
}

// suspendAfterRotation follows the end of a token's secret, with which a thief may have issued keys. The token itself goes on.
func (m *machine) suspendAfterRotation(token string) {
	if m.cluster.Level < StolenSecretLevel {
		return
	}
	keys := KeysUnder(m, token)
	if m.Principal() != token {
		keys = m.suspendable(token)
	}
	for k := range IssuedKeys(m) {
		if keys[k.Key] && k.Key != token {
			m.setSuspension(k.Key, SuspensionOf(m, k.Key)|IssuerRotated)
		}
	}
}

// PersonalTokensOf returns the IDs of a user's personal tokens.
func PersonalTokensOf(r Reader, u User) (ids []string) {
	view := r.View()
	for o := range TokenOrigins.Scan(view, "", "") {
		if t, _ := FindToken(view, o.ID); o.Owner == u.Principal() && t.TermsOrZero().Personal {
			ids = append(ids, o.ID)
		}
	}
	return ids
}

// settlePersonalTokens suspends or confirms those of a user, as a PutUser asks.
func (m *machine) settlePersonalTokens(c *PutUser) {
	if !c.SuspendTokens && c.ConfirmToken == "" {
		return
	}
	for _, id := range PersonalTokensOf(m, c.User) {
		if c.SuspendTokens {
			m.setSuspension(KeyOf(OwnedToken, id), PasswordReset)
		} else if id == c.ConfirmToken {
			m.setSuspension(KeyOf(OwnedToken, id), 0)
		}
	}
}

// resumeIssued follows the enabling of a user. After a transfer, a key can descend from two users.
func (m *machine) resumeIssued(user string) {
	if Suspensions.Len(m) == 0 {
		return
	}
	var disabled []string
	for u := range Users.Scan(m, "", "") {
		if u.Disabled {
			disabled = append(disabled, u.Principal())
		}
	}
	resumed, still := KeysUnder(m, user), KeysUnder(m, disabled...)
	for s := range Suspensions.Scan(m, "", "") {
		if resumed[s.Key] && !still[s.Key] {
			m.setSuspension(s.Key, s.Causes&^IssuerDisabled)
		}
	}
}

// FollowRights sets and clears IssuerLostRights. The proposer decides, because the
// state knows neither the actions of built-in roles nor the roles that providers give.
type FollowRights struct {
	Lost     []string `cbor:"1,keyasint,omitempty"` // keys
	Regained []string `cbor:"2,keyasint,omitempty"`
}

// CmdFollowRights applies a FollowRights, also to the keys that descend from those in it.
var CmdFollowRights = DefineCommand(95, "follow_rights", SuspensionLevel, func(tx *Tx, c *FollowRights) Result {
	tx.resumeRegained(c.Regained)
	keys := tx.suspendable(c.Lost...)
	for _, key := range c.Lost {
		if _, exists := FindIssuedKey(tx, key); exists && keys[key] {
			tx.setSuspension(key, SuspensionOf(tx, key)|IssuerLostRights)
		}
	}
	under := WithIssued(tx, c.Lost...)
	for k := range IssuedKeys(tx) {
		if keys[k.Key] && under[k.Creator] {
			tx.setSuspension(k.Key, SuspensionOf(tx, k.Key)|IssuerSuspended)
		}
	}
	return Result{}
})

func (m *machine) resumeRegained(keys []string) {
	for _, key := range keys {
		m.setSuspension(key, SuspensionOf(m, key)&^IssuerLostRights)
	}
	var lost []string
	for s := range Suspensions.Scan(m, "", "") {
		if s.Causes&IssuerLostRights != 0 {
			lost = append(lost, s.Key)
		}
	}
	resumed, still := KeysUnder(m, keys...), WithIssued(m, lost...)
	for s := range Suspensions.Scan(m, "", "") {
		if k, _ := FindIssuedKey(m, s.Key); resumed[s.Key] && !still[k.Creator] {
			m.setSuspension(s.Key, s.Causes&^IssuerSuspended)
		}
	}
}

// TransferKeys makes another principal the issuer of some keys, and ends their suspension. A key whose
// creator moves too stays that key's own. It skips keys that have ended, To itself, and those from which To descends.
type TransferKeys struct {
	Keys []string `cbor:"1,keyasint"`
	To   string   `cbor:"2,keyasint"` // a user, an API key, or the caller on a node's socket
}

func (c *TransferKeys) validate() error { return validateText("new issuer", c.To, 1, maxNameBytes) }

// CmdTransferKeys applies a TransferKeys. Result.Count is the number of keys moved.
var CmdTransferKeys = DefineCommand(96, "transfer_keys", SuspensionLevel, func(tx *Tx, c *TransferKeys) Result {
	if !tx.mayIssue(c.To) {
		return refuse(CodeNotFound, "%s does not exist, or is disabled or suspended", c.To)
	}
	moves, owner := map[string]bool{}, ownerBehind(tx, c.To)
	for _, key := range c.Keys {
		_, moves[key] = FindIssuedKey(tx, key)
	}
	for _, key := range slices.AppendSeq([]string{c.To}, CreatorsOf(tx, c.To)) {
		moves[key] = false
	}
	var moved Result
	for k := range IssuedKeys(tx) {
		if !moves[k.Key] {
			continue
		}
		k.Owner = owner
		if !moves[k.Creator] {
			k.Creator = c.To
		}
		tx.setIssuer(k)
		tx.setSuspension(k.Key, 0)
		moved.Count++
	}
	return moved
})

func (m *machine) mayIssue(principal string) bool {
	switch kind, name, _ := strings.Cut(principal, ":"); kind {
	case "user":
		u, exists := Users.Get(m, name)
		return exists && !u.Disabled
	case "token":
		t, exists := FindToken(m, name)
		return exists && t.Role != RoleNode && !t.TermsOrZero().Personal && SuspensionOf(m, principal) == 0
	default:
		return kind == "local"
	}
}

func (m *machine) setIssuer(k IssuedKey) {
	kind, id, _ := strings.Cut(k.Key, ":")
	if OwnedKind(kind) == OwnedToken {
		o, _ := TokenOrigins.Get(m, id)
		o.Creator, o.Owner = k.Creator, k.Owner
		TokenOrigins.Put(m, o)
		return
	}
	u, _ := Users.Get(m, id)
	u.Invitation = &Invitation{By: k.Owner, Expires: u.Invitation.Expires}
	if k.Creator != k.Owner {
		u.Invitation.Through = k.Creator
	}
	Users.Put(m, u)
}

// restoreSuspensions leaves the cluster's own keys as they are.
func restoreSuspensions(tx *Tx, own View) {
	for k := range IssuedKeys(own) {
		tx.setSuspension(k.Key, SuspensionOf(own, k.Key))
	}
	for s := range Suspensions.Scan(tx, "", "") { // backups leave out join tokens
		_, isIssued := FindIssuedKey(tx, s.Key)
		t, _ := FindToken(tx, strings.TrimPrefix(s.Key, "token:"))
		if !isIssued && !t.TermsOrZero().Personal {
			Suspensions.Delete(tx, s.Key)
		}
	}
}
