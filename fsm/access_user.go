package fsm

import (
	"cmp"
	"time"
)

const maxUsers = 10_000

// User is a person's account.
type User struct {
	Name string `cbor:"1,keyasint"`
	// Revision is a random value that the proposer replaces with every change.
	Revision string `cbor:"2,keyasint"`
	// Epoch is replaced to end the user's sessions and sign-ins in progress.
	Epoch       string   `cbor:"3,keyasint"`
	Role        string   `cbor:"4,keyasint,omitempty"`
	Groups      []string `cbor:"5,keyasint,omitempty"`
	Disabled    bool     `cbor:"6,keyasint,omitempty"`
	CreatedAt   int64    `cbor:"7,keyasint,omitempty"`
	Factors     []string `cbor:"8,keyasint,omitempty"` // enrolled MFA methods
	Credentials Sealed   `cbor:"9,keyasint"`

	// Of a user who signs in through a provider. Issuer and Subject are unique together.
	Provider    string   `cbor:"10,keyasint,omitempty"`
	Issuer      string   `cbor:"11,keyasint,omitempty"`
	Subject     string   `cbor:"12,keyasint,omitempty"`
	Memberships []string `cbor:"13,keyasint,omitempty"` // as of the last sign-in

	Invitation *Invitation `cbor:"14,keyasint,omitempty"` // until the user has set a password
	RequireMFA bool        `cbor:"15,keyasint,omitempty"` // whatever their roles

	HostAccount *HostAccount `cbor:"490,keyasint,omitempty"` // from HostAccountLevel
	// ExtraHostGroups are the groups of HostAccount that an admin has added, and that the host was not known to give it, from ExtraGroupsLevel.
	ExtraHostGroups []uint32 `cbor:"491,keyasint,omitempty"`
	// HostBoundAt is replaced whenever an admin binds HostAccount, also to the same account. From ReusedUIDLevel.
	HostBoundAt int64 `cbor:"492,keyasint,omitempty"`
	// HostSuspension says why a server takes the UID of HostAccount for somebody else's. It ends with the binding.
	HostSuspension string `cbor:"493,keyasint,omitempty"`

	// SignOuts counts how often an admin has signed the user out, from JobSocketLevel. Unlike
	// Epoch, it stays when the user changes a password.
	SignOuts uint32 `cbor:"560,keyasint,omitempty"`

	RestoredFrom Original `cbor:"810,keyasint,omitzero"`
}

// Invitation is a link with which a new user sets a password. Its secret's digest is in
// User.Credentials.
type Invitation struct {
	By      string `cbor:"1,keyasint"` // a principal
	Expires int64  `cbor:"2,keyasint"`

	Through string `cbor:"410,keyasint,omitempty"` // the token of By that made it; from InventoryLevel
}

// Principal returns the user's name in task records, role bindings and the audit log.
func (u User) Principal() string { return "user:" + u.Name }

// Lockout counts a user's recent failed attempts.
type Lockout struct {
	User     string `cbor:"1,keyasint"`
	Failures int    `cbor:"2,keyasint"`
	Until    int64  `cbor:"3,keyasint"` // when the failures are forgotten
	Locked   bool   `cbor:"4,keyasint,omitempty"`
}

// The tables of users and their failed attempts.
var (
	Users = DefineSealed(
		DefineTable(Table[User]{Name: "users", Section: 75, Level: 2, Key: func(u User) string { return u.Name }}),
		func(u *User) []*Sealed { return []*Sealed{&u.Credentials} })
	Lockouts = DefineTable(Table[Lockout]{Name: "lockouts", Section: 76, Level: 2, Backup: BackupOmit, Key: func(l Lockout) string { return l.User }})
)

// LockedOut reports whether a user is locked out at a time.
func LockedOut(r Reader, user string, now int64) bool {
	l, _ := Lockouts.Get(r, user)
	return l.Locked && now < l.Until
}

// UserBySubject returns the user with an external identity.
func UserBySubject(r Reader, issuer, subject string) (User, bool) {
	for u := range Users.Scan(r, "", "") {
		if issuer != "" && u.Issuer == issuer && u.Subject == subject {
			return u, true
		}
	}
	return User{}, false
}

// PutUser is a compare-and-swap of a user. It is what makes one-time codes work once.
type PutUser struct {
	User        User   `cbor:"1,keyasint"`
	IfRevision  string `cbor:"2,keyasint,omitempty"` // empty to create
	KeepSession string `cbor:"3,keyasint,omitempty"` // survives a new epoch
	StepUp      bool   `cbor:"4,keyasint,omitempty"` // KeepSession has just proved a strong factor
	Unlock      bool   `cbor:"5,keyasint,omitempty"`
	// Disables suspends the user's keys even if they were disabled before. From SuspensionLevel.
	Disables bool `cbor:"750,keyasint,omitempty"`
	// SuspendTokens suspends the user's personal tokens, and ConfirmToken is the ID of one that works
	// again. The revision keeps a confirmation from undoing a later reset. From StolenSecretLevel.
	SuspendTokens bool   `cbor:"1820,keyasint,omitempty"`
	ConfirmToken  string `cbor:"1821,keyasint,omitempty"`
}

func (c *PutUser) validate() error {
	return cmp.Or(validateText("name", c.User.Name, 1, maxNameBytes), validateText("revision", c.User.Revision, 1, maxNameBytes))
}

func (c *PutUser) featureLevel() uint32 {
	if c.SuspendTokens || c.ConfirmToken != "" {
		return StolenSecretLevel
	}
	if c.User.RestoredFrom != (Original{}) {
		return PartialRestoreLevel
	}
	if c.Disables {
		return SuspensionLevel
	}
	if c.User.HostBoundAt != 0 || c.User.HostSuspension != "" {
		return ReusedUIDLevel
	}
	if len(c.User.ExtraHostGroups) > 0 {
		return ExtraGroupsLevel
	}
	if c.User.SignOuts > 0 {
		return JobSocketLevel
	}
	if a := c.User.HostAccount; a != nil && len(a.Groups) > MaxHostGroups {
		return ManyGroupsLevel
	}
	if c.User.HostAccount != nil {
		return HostAccountLevel
	}
	if i := c.User.Invitation; i != nil && i.Through != "" {
		return InventoryLevel
	}
	return levelIf(c.User.Invitation != nil || c.User.RequireMFA, invitationLevel)
}

// DeleteUser deletes a user with their sessions, role bindings and personal tokens.
// What they own passes to FormerPrincipal, and so do the policy's rules about them.
// Their keys are suspended, and their identity at a provider is refused.
type DeleteUser struct {
	Name string `cbor:"1,keyasint"`
	// Last is what they had at Revision. From PartialRestoreLevel.
	Last     CredentialIDs `cbor:"810,keyasint,omitzero"`
	Revision string        `cbor:"811,keyasint,omitempty"`
}

// CredentialIDs tell a user's credentials from earlier ones, and say nothing about them. The zero value is unknown.
type CredentialIDs struct {
	Password string `cbor:"1,keyasint,omitempty"`
	Factors  string `cbor:"2,keyasint,omitempty"` // with the recovery codes
}

func (c *DeleteUser) featureLevel() uint32 {
	return levelIf(c.Last != CredentialIDs{} || c.Revision != "", PartialRestoreLevel)
}

// CountFailure counts a failed attempt. It stores nothing for an unknown user.
type CountFailure struct {
	User      string        `cbor:"1,keyasint"`
	Threshold int           `cbor:"2,keyasint"`
	Duration  time.Duration `cbor:"3,keyasint"`
}

// The outcomes of CountFailure, in Result.Count.
const (
	NotLocked = iota
	NewlyLocked
	AlreadyLocked
)

// CmdCountFailure applies a CountFailure. Attempts during a lockout do not extend it.
var CmdCountFailure = DefineCommand(77, "count_login_failure", 2, func(tx *Tx, c *CountFailure) Result {
	if _, ok := Users.Get(tx, c.User); !ok {
		return Result{}
	}
	l, _ := Lockouts.Get(tx, c.User)
	if tx.Now() >= l.Until {
		l = Lockout{User: c.User}
	}
	if l.Locked {
		return Result{Count: AlreadyLocked}
	}
	l.Failures++
	l.Until, l.Locked = tx.Now()+int64(c.Duration), l.Failures >= c.Threshold
	Lockouts.Put(tx, l)
	if l.Locked {
		return Result{Count: NewlyLocked}
	}
	return Result{}
})
