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
}

var pastTokens = DefineTable(Table[pastToken]{Name: "past_tokens", Section: 98, Level: PartialRestoreLevel, Key: func(p pastToken) string { return p.ID }})

// recordLastSecret precedes the deletion of a token. It keeps the latest rotations, as many as there may be tokens.
func (m *machine) recordLastSecret(id string) {
	t, _ := FindToken(m, id)
	if t.Rotation == nil || m.cluster.Level < pastTokens.Level {
		return
	}
	pastTokens.Put(m, pastToken{ID: id, Hash: t.Hash, RotatedAt: t.Rotation.At})
	if pastTokens.Len(m) > m.limits.Tokens {
		oldest := slices.MinFunc(pastTokens.List(m, ""), func(a, b pastToken) int { return cmp.Compare(a.RotatedAt, b.RotatedAt) })
		pastTokens.Delete(m, oldest.ID)
	}
}

// LastSecretOf returns the hash of the last secret that a backup's token is known to have had.
func LastSecretOf(r Reader, saved TokenView) [32]byte {
	if p, recorded := pastTokens.Get(r, saved.ID); recorded && (saved.Rotation == nil || saved.Rotation.At <= p.RotatedAt) {
		return p.Hash
	}
	return saved.Hash
}
