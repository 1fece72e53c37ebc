package fsm

import (
	"slices"
)

// CmdPutUser applies a PutUser. CodeConflict means that the proposer should read the user again.
var CmdPutUser = DefineCommand(75, "put_user", 2, func(tx *Tx, c *PutUser) Result {
	u := c.User
	old, exists := Users.Get(tx, u.Name)
	switch {
	case exists && c.IfRevision == "":
		return refuse(CodeExists, "user %q already exists", u.Name)
	case old.Revision != c.IfRevision:
		return refuse(CodeConflict, "user %q was changed concurrently: try again", u.Name)
	case !exists && Users.Len(tx) >= maxUsers:
		return refuse(CodeInvalid, "too many users (max %d): delete some", maxUsers)
	case !exists, u.Subject != old.Subject && tx.cluster.Level >= uniqueSubjectLevel:
		if other, taken := UserBySubject(tx, u.Issuer, u.Subject); taken {
			return refuse(CodeExists, "this identity belongs to user %q", other.Name)
		}
	}
	if _, refused := FindRefusedIdentity(tx, u.Issuer, u.Subject); refused && !exists {
		return refuse(CodeForbidden, "the user with this identity was deleted")
	}
	if r := tx.CheckSealed(u.Credentials); r.Code != OK {
		return r
	}
	if !exists {
		u.CreatedAt = tx.Now()
		tx.disown(u.Name) // of a namesake who was deleted at an earlier feature level
	}
	Users.Put(tx, u)
	tx.dropRefusal(u)
	if u.Invitation == nil || old.Invitation == nil || u.Invitation.Expires != old.Invitation.Expires { // it has ended, or is a new one
		Suspensions.Delete(tx, KeyOf(OwnedInvitation, u.Name))
	}
	if u.Disabled && (c.Disables || !old.Disabled) {
		tx.suspendIssued(u.Principal(), IssuerDisabled)
	} else if old.Disabled && !u.Disabled {
		tx.resumeIssued(u.Principal())
	}
	tx.settlePersonalTokens(c)
	if u.Epoch != old.Epoch {
		endSessions(tx, u.Name, c.KeepSession)
	}
	if s, ok := Sessions.Get(tx, c.KeepSession); ok && c.StepUp {
		s.StepUpAt = tx.Now()
		Sessions.Put(tx, s)
	}
	if c.Unlock {
		Lockouts.Delete(tx, u.Name)
	}
	return Result{}
})

// CmdDeleteUser applies a DeleteUser.
var CmdDeleteUser = DefineCommand(76, "delete_user", 2, func(tx *Tx, c *DeleteUser) Result {
	u, ok := Users.Get(tx, c.Name)
	if !ok {
		return refuse(CodeNotFound, "user %.70q does not exist", c.Name)
	}
	tx.refuseIdentity(u)
	last := c.Last
	if c.Revision != "" && c.Revision != u.Revision { // they may have been replaced meanwhile, so none must match
		last = CredentialIDs{Password: u.Revision, Factors: u.Revision}
	}
	tx.deleteUser(u, last)
	return Result{}
})

func (m *machine) deleteUser(u User, last CredentialIDs) {
	m.suspendIssued(u.Principal(), IssuerDeleted)
	Suspensions.Delete(m, KeyOf(OwnedInvitation, u.Name))
	m.rememberUser(u)
	m.recordDeletion(u, last)
	Users.Delete(m, u.Name)
	Lockouts.Delete(m, u.Name)
	endSessions(m, u.Name, "")
	DropBindings(m, u.Principal())
	m.retireFromPolicy(u.Name)
	m.disown(u.Name)
}

// disown passes all that a user owns or created to FormerPrincipal. It changes tasks,
// so the command must not be refused afterwards. List every table with owners here.
func (m *machine) disown(user string) {
	if m.cluster.Level < disownLevel {
		return
	}
	from, to := User{Name: user}.Principal(), FormerPrincipal(user)
	m.disownSecretReaders(from, to)
	m.disownFormerTokens(from, to)
	for o := range TokenOrigins.Scan(m, "", "") {
		switch t, _ := FindToken(m, o.ID); {
		case o.Creator != from:
		case t.TermsOrZero().Personal:
			m.dropToken(o.ID)
			m.changes = append(m.changes, Change{Kind: ChangeToken})
		default:
			o.Creator = to
			TokenOrigins.Put(m, o)
		}
	}
	for u := range Users.Scan(m, "", "") {
		if u.Invitation != nil && u.Invitation.By == from {
			u.Invitation = &Invitation{By: to, Expires: u.Invitation.Expires, Through: u.Invitation.Through}
			Users.Put(m, u)
		}
	}
	changeOwner(m, TokenOrigins, from, to, func(o *TokenOrigin) *string { return &o.Owner })
	changeOwner(m, Jobs, from, to, func(j *Job) *string { return &j.Owner })
	changeOwner(m, Schedules, from, to, func(s *Schedule) *string { return &s.Owner })
	changeOwner(m, Workspaces, from, to, func(w *Workspace) *string { return &w.Owner })
	changeOwner(m, WorkspaceSaves, from, to, func(s *WorkspaceSave) *string { return &s.Owner })
	changeOwner(m, WorkspaceHeaderRules, from, to, func(r *HeaderRules) *string { return &r.Owner })
	changeOwner(m, preemptors, from, to, func(p *preemptor) *string { return &p.Owner })
	changeOwner(m, Templates, from, to, func(t *Template) *string { return &t.Owner })
	changeOwner(m, Volumes, from, to, func(v *Volume) *string { return &v.Owner })
	changeOwner(m, Images, from, to, func(i *ImportedImage) *string { return &i.Owner })
	changeOwner(m, FormerImages, from, to, func(i *FormerImage) *string { return &i.Owner })
	changeOwner(m, failingUnits, from, to, func(f *unitFailures) *string { return &f.Owner })
	changeOwner(m, failingOwners, from, to, func(o *failingOwner) *string { return &o.Owner })
	m.disownLedger(from, to)
	if old := m.owners[from]; old != nil {
		m.tasks.ascend(1, len(m.tasks.pages), func(t *task) bool {
			if t.owner == old {
				m.setOwner(t, to)
			}
			return old.refs > 0
		})
	}
}

func changeOwner[Row any](tx *Tx, table *Table[Row], from, to string, owner func(*Row) *string) {
	for row := range table.Scan(tx, "", "") {
		if *owner(&row) == from {
			table.Delete(tx, table.Key(row))
			*owner(&row) = to
			table.Put(tx, row)
		}
	}
}

// disownFormerTokens is the part of disown for revoked tokens.
func (m *machine) disownFormerTokens(from, to string) {
	changeOwner(m, FormerOwners, from, to, func(f *FormerOwner) *string { return &f.Owner })
	changeOwner(m, FormerOwners, from, to, func(f *FormerOwner) *string { return &f.Creator })
}

// disownSecretReaders is the part of disown for StoredSecret.Readers. It precedes the other
// parts: if an earlier namesake has left work, that must not get what was set after they had left.
func (m *machine) disownSecretReaders(from, to string) {
	var owners map[string]bool
	for s := range Secrets.Scan(m, "", "") {
		i := slices.Index(s.Readers, from)
		if i < 0 {
			continue
		}
		if owners == nil {
			owners = m.ownersOfWork()
		}
		s.Readers = slices.Clone(s.Readers)
		s.Readers[i] = to
		if owners[to] {
			s.Readers = slices.Delete(s.Readers, i, i+1)
			chargeSecrets(m, s.Namespace, -secretReaderBytes)
		}
		Secrets.Put(m, s)
	}
}
