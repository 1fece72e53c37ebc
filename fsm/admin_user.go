package fsm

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
	if r := tx.CheckSealed(u.Credentials); r.Code != OK {
		return r
	}
	if !exists {
		u.CreatedAt = tx.Now()
		tx.disown(u.Name) // of a namesake who was deleted at an earlier feature level
	}
	Users.Put(tx, u)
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
	tx.deleteUser(u)
	return Result{}
})

func (m *machine) deleteUser(u User) {
	m.rememberUser(u)
	m.recordDeletion(u)
	Users.Delete(m, u.Name)
	Lockouts.Delete(m, u.Name)
	endSessions(m, u.Name, "")
	DropBindings(m, u.Principal())
	m.retireFromPolicy(u.Name)
	m.disown(u.Name)
}
