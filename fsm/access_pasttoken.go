package fsm

import (
	"cmp"
	"slices"
)

// pastToken is the last secret of a token that was rotated and has ended. A backup may have an
// earlier one, which may have been replaced because it had leaked.
type pastToken struct {
	ID        string   `cbor:"1,keyasint"`
	Hash      [32]byte `cbor:"2,keyasint"`
	RotatedAt int64    `cbor:"3,keyasint"`
	// Tenant is whose share the row takes: a namespace, or the Owner of a personal or unconfined token.
	Tenant string `cbor:"4,keyasint,omitempty"`
}

var pastTokens = DefineTable(Table[pastToken]{Name: "past_tokens", Section: 98, Level: PartialRestoreLevel, Key: func(p pastToken) string { return p.ID }})

// recordLastSecret precedes the deletion of a token.
func (m *machine) recordLastSecret(id string) {
	t, _ := FindToken(m, id)
	if t.Rotation == nil || m.cluster.Level < pastTokens.Level {
		return
	}
	origin, _ := TokenOrigins.Get(m, id)
	tenant := origin.Owner
	if terms := t.TermsOrZero(); terms.Namespace != "" && !terms.Personal {
		tenant = terms.Namespace
	}
	pastTokens.Put(m, pastToken{ID: id, Hash: t.Hash, RotatedAt: t.Rotation.At, Tenant: tenant})
	m.trimPastTokens()
}

// trimPastTokens keeps as many rows as there may be tokens. The tenant with the most loses its earliest rotation.
func (m *machine) trimPastTokens() {
	if pastTokens.Len(m) <= m.limits.Tokens {
		return
	}
	rows := pastTokens.List(m, "")
	slices.SortStableFunc(rows, func(a, b pastToken) int { return cmp.Compare(b.RotatedAt, a.RotatedAt) })
	held, later := map[string]int{}, map[string]int{} // later counts the tenant's rotations after a token's
	for _, p := range rows {
		later[p.ID] = held[p.Tenant]
		held[p.Tenant]++
	}
	slices.SortStableFunc(rows, func(a, b pastToken) int { return later[a.ID] - later[b.ID] })
	for _, p := range rows[m.limits.Tokens:] {
		pastTokens.Delete(m, p.ID)
	}
}

// LastSecretOf returns the hash of the last secret that a backup's token is known to have had.
func LastSecretOf(r Reader, saved TokenView) [32]byte {
	if p, recorded := pastTokens.Get(r, saved.ID); recorded && (saved.Rotation == nil || saved.Rotation.At <= p.RotatedAt) {
		return p.Hash
	}
	return saved.Hash
}
