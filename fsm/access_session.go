package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// RefreshGrace is how long a repeated refresh gets the same successor.
	RefreshGrace = 15 * time.Second

	maxSessions        = 100_000
	maxSessionsPerUser = 256 // a further sign-in ends the least recently refreshed
	maxRotations       = 32  // of one session within RefreshGrace; with a longer grace, the oldest are forgotten
	maxReplaced        = 8
)

// Session is one sign-in. What the state machine need not compare is in Record.
type Session struct {
	ID          string        `cbor:"1,keyasint"` // starts with SessionPrefix(User)
	User        string        `cbor:"2,keyasint"`
	CreatedAt   int64         `cbor:"3,keyasint,omitempty"`
	RefreshedAt int64         `cbor:"4,keyasint,omitempty"`
	StepUpAt    int64         `cbor:"5,keyasint,omitempty"`
	IdleTimeout time.Duration `cbor:"6,keyasint"`
	Lifetime    time.Duration `cbor:"7,keyasint"`
	// FamilyHash is of the secret that all the session's refresh tokens share.
	// It tells a replayed token of any age from a forged one.
	FamilyHash  [32]byte          `cbor:"8,keyasint"`
	RefreshHash [32]byte          `cbor:"9,keyasint"`
	Rotations   []RefreshRotation `cbor:"10,keyasint,omitempty"`
	Record      Sealed            `cbor:"11,keyasint"`
	// Replaced has the hashes of the last successors that were presumed lost.
	Replaced [][32]byte `cbor:"12,keyasint,omitempty"`
}

// RefreshRotation is a recently replaced refresh token.
type RefreshRotation struct {
	OldHash   [32]byte `cbor:"1,keyasint"`
	Successor []byte   `cbor:"2,keyasint"` // encrypted under a key derived from the old token
	At        int64    `cbor:"3,keyasint"`
}

// ExpiresAt returns when the session ends unless it is refreshed.
func (s Session) ExpiresAt() int64 {
	return min(s.RefreshedAt+int64(s.IdleTimeout), s.CreatedAt+int64(s.Lifetime))
}

// Successor returns the encrypted successor of a recently replaced token, or nil.
func (s Session) Successor(oldHash [32]byte) []byte {
	for _, r := range s.Rotations {
		if r.OldHash == oldHash {
			return r.Successor
		}
	}
	return nil
}

// Sessions is left out of backups, so that a restore cannot revive a revoked one.
var Sessions = DefineSealed(
	DefineTable(Table[Session]{Name: "sessions", Section: 77, Level: 2, Backup: BackupOmit, Key: func(s Session) string { return s.ID }}),
	func(s *Session) []*Sealed { return []*Sealed{&s.Record} })

// SessionPrefix starts the IDs of a user's sessions, which saves an index.
func SessionPrefix(user string) string { return fmt.Sprintf("%.3x", sha256.Sum256([]byte(user))) }

// SessionsOf returns a user's sessions, including expired ones.
func SessionsOf(r Reader, user string) []Session {
	return slices.DeleteFunc(Sessions.List(r, SessionPrefix(user)), func(s Session) bool { return s.User != user })
}

func endSessions(tx *Tx, user, except string) {
	for _, s := range SessionsOf(tx, user) {
		if s.ID != except {
			Sessions.Delete(tx, s.ID)
		}
	}
}

// CreateSession signs a user in, unless their epoch has changed since the
// proposer checked their credentials.
type CreateSession struct {
	Session  Session `cbor:"1,keyasint"`
	Epoch    string  `cbor:"2,keyasint"`
	StepUp   bool    `cbor:"3,keyasint,omitempty"`
	Password bool    `cbor:"4,keyasint,omitempty"` // obey the lockout, and reset its counter
}

// CmdCreateSession applies a CreateSession.
var CmdCreateSession = DefineCommand(78, "create_session", 2, func(tx *Tx, c *CreateSession) Result {
	s := c.Session
	if u, ok := Users.Get(tx, s.User); !ok || u.Disabled || u.Epoch != c.Epoch || c.Password && LockedOut(tx, s.User, tx.Now()) {
		return refuse(CodeTokenBad, "the account changed during sign-in: sign in again")
	}
	if _, taken := Sessions.Get(tx, s.ID); taken || !strings.HasPrefix(s.ID, SessionPrefix(s.User)) {
		return refuse(CodeInvalid, "invalid session ID")
	}
	if own := SessionsOf(tx, s.User); len(own) >= maxSessionsPerUser {
		Sessions.Delete(tx, slices.MinFunc(own, func(a, b Session) int { return cmp.Compare(a.RefreshedAt, b.RefreshedAt) }).ID)
	}
	if Sessions.Len(tx) >= maxSessions {
		return refuse(CodeConflict, "too many sessions (max %d): revoke some", maxSessions)
	}
	s.CreatedAt, s.RefreshedAt = tx.Now(), tx.Now()
	if c.StepUp {
		s.StepUpAt = tx.Now()
	}
	if c.Password {
		Lockouts.Delete(tx, s.User)
	}
	Sessions.Put(tx, s)
	return tx.CheckSealed(s.Record)
})

// RefreshSession rotates a refresh token. The proposer has checked FamilyHash.
type RefreshSession struct {
	ID        string   `cbor:"1,keyasint"`
	OldHash   [32]byte `cbor:"2,keyasint"`
	NewHash   [32]byte `cbor:"3,keyasint"`
	Successor []byte   `cbor:"4,keyasint"`
	// Grace, if set, replaces RefreshGrace. It also lets a later repeat replace a
	// successor that was never used, since its response may have been lost.
	Grace time.Duration `cbor:"5,keyasint,omitempty"`
}

func (c *RefreshSession) featureLevel() uint32 { return levelIf(c.Grace != 0, sessionGraceLevel) }

// The outcomes of RefreshSession, in Result.Count.
const (
	RefreshRotated  = iota
	RefreshRepeated // within the grace: the first successor stands
	RefreshReused   // the session was revoked
	RefreshReplaced // after the grace: the unused successor is void
)

// CmdRefreshSession applies a RefreshSession.
var CmdRefreshSession = DefineCommand(79, "refresh_session", 2, func(tx *Tx, c *RefreshSession) Result {
	s, ok := Sessions.Get(tx, c.ID)
	if !ok || tx.Now() >= s.ExpiresAt() {
		return refuse(CodeTokenBad, "the session has ended: sign in again")
	}
	var result Result
	successorUnused := c.Grace != 0 && len(s.Rotations) > 0 && s.Rotations[len(s.Rotations)-1].OldHash == c.OldHash
	s.Rotations = slices.DeleteFunc(slices.Clone(s.Rotations), func(r RefreshRotation) bool { return tx.Now()-r.At > int64(cmp.Or(c.Grace, RefreshGrace)) })
	switch full := len(s.Rotations) >= maxRotations; {
	case s.Successor(c.OldHash) != nil:
		return Result{Count: RefreshRepeated}
	case successorUnused:
		s.Replaced = append(slices.Clone(s.Replaced[max(0, len(s.Replaced)-maxReplaced+1):]), s.RefreshHash)
		result.Count = RefreshReplaced
	case c.OldHash != s.RefreshHash:
		Sessions.Delete(tx, s.ID)
		return Result{Count: RefreshReused}
	case full && tx.Now()-s.Rotations[0].At <= int64(RefreshGrace):
		return refuse(CodeUnavailable, "the session is being refreshed too often")
	case full:
		s.Rotations = s.Rotations[1:]
	}
	s.Rotations = append(s.Rotations, RefreshRotation{c.OldHash, c.Successor, tx.Now()})
	s.RefreshHash, s.RefreshedAt = c.NewHash, tx.Now()
	Sessions.Put(tx, s)
	return result
})

// EndSessions deletes sessions, ignoring those that do not exist.
type EndSessions struct {
	IDs       []string `cbor:"1,keyasint"`
	IfExpired bool     `cbor:"2,keyasint,omitempty"`
}

// CmdEndSessions applies an EndSessions.
var CmdEndSessions = DefineCommand(80, "end_sessions", 2, func(tx *Tx, c *EndSessions) Result {
	for _, id := range c.IDs {
		if s, ok := Sessions.Get(tx, id); ok && (!c.IfExpired || tx.Now() >= s.ExpiresAt()) {
			Sessions.Delete(tx, id)
		}
	}
	return Result{}
})

// maxRedeemedCodes is far above the sign-ins of one minute, a code's lifetime.
const maxRedeemedCodes = 10_000

// RedeemedCode is an OAuth authorization code that was exchanged for a session.
type RedeemedCode struct {
	ID        string `cbor:"1,keyasint"`
	Session   string `cbor:"2,keyasint"`
	ExpiresAt int64  `cbor:"3,keyasint"`
}

func (c *RedeemedCode) validate() error { return validateText("id", c.ID, 1, maxNameBytes) }

// RedeemedCodes holds each code at least until it expires.
var RedeemedCodes = DefineTable(Table[RedeemedCode]{
	Name: "redeemed_codes", Section: 175, Level: 2, Backup: BackupOmit, Key: func(c RedeemedCode) string { return c.ID },
})

// CmdRedeemCode records the first use of a code, with a Result.Count of 1. Otherwise
// it ends every session made from the code (RFC 6749, section 4.1.2).
var CmdRedeemCode = DefineCommand(175, "redeem_code", 2, func(tx *Tx, c *RedeemedCode) Result {
	for _, old := range RedeemedCodes.List(tx, "") {
		if tx.Now() >= old.ExpiresAt {
			RedeemedCodes.Delete(tx, old.ID)
		}
	}
	if first, used := RedeemedCodes.Get(tx, c.ID); used || tx.Now() >= c.ExpiresAt || RedeemedCodes.Len(tx) >= maxRedeemedCodes {
		Sessions.Delete(tx, first.Session)
		Sessions.Delete(tx, c.Session)
		return Result{}
	}
	RedeemedCodes.Put(tx, *c)
	return Result{Count: 1}
})
