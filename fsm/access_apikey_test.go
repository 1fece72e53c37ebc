package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"
)

func (r *rig) addUser(u User) {
	r.t.Helper()
	u.Revision, u.Credentials = "1", Sealed{KeyID: "k"}
	r.ok(CmdPutUser, PutUser{User: u})
}

func personalToken(id, creator string, expires int64) CreateToken {
	return CreateToken{ID: id, Creator: creator, Role: RoleNone, Hash: [32]byte{1}, Expires: expires, Terms: &TokenTerms{Personal: true}}
}

func withTerms(terms TokenTerms) func(*CreateToken) {
	return func(c *CreateToken) { c.Terms = &terms }
}

// guards P8
func TestPersonalTokenIsItsUser(t *testing.T) {
	r := newSessionRig(t)
	r.addUser(User{Name: "away", Disabled: true})
	r.addUser(User{Name: "colleague"})
	r.issue("ci", "user:u")
	r.play(
		turn{"of a token", CmdCreateToken, personalToken("p", "token:ci", 0), CodeInvalid},
		turn{"of a bare name", CmdCreateToken, personalToken("p", "u", 0), CodeInvalid},
		turn{"of nobody", CmdCreateToken, personalToken("p", "user:nobody", 0), CodeInvalid},
		turn{"of a disabled user", CmdCreateToken, personalToken("p", "user:away", 0), CodeInvalid},
		turn{"of a user", CmdCreateToken, personalToken("p", "user:u", r.now+second), OK},
		turn{"of another", CmdCreateToken, personalToken("other", "user:colleague", 0), OK},
		turn{"a role of its own", CmdBind, Binding{"token:p", DefaultNamespace, "viewer"}, CodeInvalid},
		turn{"a renewal", CmdRenewToken, RenewToken{"p", r.now + 9*second}, CodeConflict},
		turn{"the end of its user", CmdDeleteUser, DeleteUser{Name: "u"}, OK},
	)
	for id, want := range map[string]bool{"p": false, "ci": true, "other": true} {
		if _, exists := FindToken(r.s, id); exists != want {
			t.Errorf("token %s exists: %v", id, exists)
		}
	}
	if f, remembered := FormerOwners.Get(r.s, "token:p"); remembered {
		t.Errorf("it is remembered as an owner: %+v", f)
	}
}

// guards P10
func TestLivePersonalTokensAreBounded(t *testing.T) {
	const bound = 2 * (maxPersonalTokens + 2)
	r := newLatestRig(t, Limits{Tokens: bound})
	r.rotateKey("k")
	r.addUser(User{Name: "ann"})
	r.addUser(User{Name: "bob"})
	r.issue("shared", "user:ann", withTerms(TokenTerms{Scopes: []string{"get-task"}}))
	r.ok(CmdCreateToken, personalToken("short", "user:ann", r.now+second))
	for i := range maxPersonalTokens - 1 {
		r.ok(CmdCreateToken, personalToken(fmt.Sprint(i), "user:ann", 0))
	}
	r.play(
		turn{"one too many for a user", CmdCreateToken, personalToken("more", "user:ann", 0), CodeConflict},
		turn{"another user's", CmdCreateToken, personalToken("b1", "user:bob", 0), OK},
		turn{"the last of all", CmdCreateToken, personalToken("b2", "user:bob", 0), OK},
		turn{"one too many for all", CmdCreateToken, personalToken("b3", "user:bob", 0), CodeConflict},
	)
	r.issue("not-personal", "user:bob", withTerms(TokenTerms{Scopes: []string{"get-task"}}))
	r.now += second
	r.play(turn{"in place of an expired one", CmdCreateToken, personalToken("more", "user:ann", 0), OK})
}

func TestOnlyLiveTokensUseANamespacesShare(t *testing.T) {
	r := newLatestRig(t, Limits{Tokens: 2 * tenantShare})
	r.setQuota("team", Quota{})
	token := func(id string, terms TokenTerms, expires int64) CreateToken {
		return CreateToken{ID: id, Role: RoleViewer, Hash: [32]byte{1}, Terms: &terms, Expires: expires}
	}
	delegated := TokenTerms{Namespace: "team", Delegated: true}
	r.play(
		turn{"a neighbour's", CmdCreateToken, token("n", TokenTerms{Namespace: DefaultNamespace, Delegated: true}, 0), OK},
		turn{"an expired one", CmdCreateToken, token("old", delegated, r.now), OK},
		turn{"the first", CmdCreateToken, token("a", delegated, r.now+1), OK},
		turn{"the second", CmdCreateToken, token("b", delegated, 0), OK},
		turn{"beyond the share", CmdCreateToken, token("c", delegated, 0), CodeConflict},
		turn{"a cluster admin's", CmdCreateToken, token("c", TokenTerms{Namespace: "team"}, 0), OK},
		turn{"no such namespace", CmdCreateToken, token("d", TokenTerms{Namespace: "gone"}, 0), CodeNotFound},
		turn{"no such role", CmdCreateToken, token("d", TokenTerms{CustomRole: "gone"}, 0), CodeNotFound},
	)
	for i := range 3 {
		r.ok(CmdCreateToken, token(fmt.Sprint(i), TokenTerms{Delegated: true}, 0)) // of no namespace
	}
}

// guards P8
func TestRotationOfAToken(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.issue("ci", "user:u", withTerms(TokenTerms{RotateEvery: time.Hour}))
	r.issue("old", "user:u", func(c *CreateToken) { c.Expires = r.now })
	rotation := func(to, request byte, presented *[32]byte) RotateToken {
		return RotateToken{ID: "ci", Hash: [32]byte{to}, Request: RequestID{request}, Presented: presented, Overlap: time.Minute}
	}
	want := func(what string, current, previous byte) {
		t.Helper()
		got, _ := FindToken(r.s, "ci")
		if got.Hash[0] != current || got.Rotation.Previous[0] != previous || got.Rotation.PreviousUntil != r.now+int64(time.Minute) {
			t.Fatalf("after %s: %x, %+v", what, got.Hash[0], got.Rotation)
		}
		if due := got.RotationDue(); due != r.now+int64(time.Hour) {
			t.Fatalf("after %s, the next is due in %v", what, time.Duration(due-r.now))
		}
	}
	r.play(
		turn{"a join token", CmdRotateToken, RotateToken{ID: "join", Hash: [32]byte{2}}, CodeNotFound},
		turn{"no token", CmdRotateToken, RotateToken{ID: "gone", Hash: [32]byte{2}}, CodeNotFound},
		turn{"an expired token", CmdRotateToken, RotateToken{ID: "old", Hash: [32]byte{2}}, CodeConflict},
	)
	r.now += second
	r.ok(CmdRotateToken, rotation(2, 1, &[32]byte{1}))
	r.ok(CmdRotateToken, rotation(3, 1, &[32]byte{1}))
	want("a retry", 3, 1)
	r.play(turn{"a replaced secret", CmdRotateToken, rotation(4, 2, &[32]byte{1}), CodeConflict})
	r.ok(CmdRotateToken, rotation(4, 1, &[32]byte{3}))
	want("a rotation by the new secret", 4, 3)
	r.ok(CmdRotateToken, rotation(5, 3, nil))
	want("an admin's rotation", 5, 4)
}

func TestRevokedTokenIsRememberedWithItsRoles(t *testing.T) {
	r := newSessionRig(t)
	r.setQuota("team", Quota{})
	r.issue("parent", "user:u")
	r.issue("ci", "token:parent", withTerms(TokenTerms{Namespace: "team", Scopes: []string{"submit-task"}, Delegated: true}))
	r.ok(CmdBind, Binding{"token:ci", "team", "operator"})
	for _, id := range []string{"ci", "parent", "join"} {
		r.ok(CmdRevokeToken, RevokeToken{id})
	}
	want := []FormerOwner{{
		Principal: "token:ci", Roles: []Binding{{Namespace: "team", Role: "submitter"}, {Namespace: "team", Role: "operator"}},
		Terms: TokenTerms{Namespace: "team", Scopes: []string{"submit-task"}, Delegated: true}, Creator: "token:parent", Owner: "user:u", KeysSettled: true,
	}, {
		Principal: "token:parent", Roles: []Binding{{Namespace: AllNamespaces, Role: "submitter"}}, Creator: "user:u", Owner: "user:u", KeysSettled: true,
	}}
	if got := FormerOwners.List(r.s, ""); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
	r.issue("late", "token:ci") // its request was under way
	if origin, _ := TokenOrigins.Get(r.s, "late"); origin.Owner != "user:u" {
		t.Errorf("%+v", origin)
	}
}

// guards P8
func TestDeletedNamesakesKeepOnlyTheRolesThatBothHad(t *testing.T) {
	r := newSessionRig(t)
	r.ok(CmdBind, Binding{"group:lab", DefaultNamespace, "submitter"})
	lab := Binding{Namespace: DefaultNamespace, Role: "submitter"}
	for _, c := range []struct {
		role string
		want []Binding
	}{{"viewer", []Binding{{Namespace: AllNamespaces, Role: "viewer"}, lab}}, {"admin", []Binding{lab}}} {
		r.addUser(User{Name: "ann", Role: c.role, Groups: []string{"lab"}})
		r.ok(CmdDeleteUser, DeleteUser{Name: "ann"})
		if f, _ := FormerOwners.Get(r.s, "deleted:ann"); !slices.Equal(f.Roles, c.want) {
			t.Errorf("after the %s: %+v", c.role, f.Roles)
		}
	}
}

// guards P8
func TestSignInNeedsTheAccountThatWasChecked(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*rig, *CreateSession)
		want      Code
	}{
		"nothing":     {func(*rig, *CreateSession) {}, OK},
		"a deletion":  {func(r *rig, c *CreateSession) { r.ok(CmdDeleteUser, DeleteUser{Name: "u"}); c.Epoch = "" }, CodeTokenBad},
		"a new epoch": {func(_ *rig, c *CreateSession) { c.Epoch = "0" }, CodeTokenBad},
		"disabling": {func(r *rig, _ *CreateSession) {
			r.ok(CmdPutUser, PutUser{IfRevision: "1", User: User{Name: "u", Revision: "2", Epoch: "1", Disabled: true, Credentials: Sealed{KeyID: "k"}}})
		}, CodeTokenBad},
		"a lockout": {func(r *rig, _ *CreateSession) { r.ok(CmdCountFailure, CountFailure{"u", 1, time.Hour}) }, CodeTokenBad},
		"a lockout, without a password": {func(r *rig, c *CreateSession) {
			r.ok(CmdCountFailure, CountFailure{"u", 1, time.Hour})
			c.Password = false
		}, OK},
		"one failure":       {func(r *rig, _ *CreateSession) { r.ok(CmdCountFailure, CountFailure{"u", 2, time.Hour}) }, OK},
		"the same ID":       {func(r *rig, c *CreateSession) { r.ok(CmdCreateSession, *c) }, CodeInvalid},
		"another user's ID": {func(_ *rig, c *CreateSession) { c.Session.ID = SessionPrefix("other") }, CodeInvalid},
	} {
		r, session := newSessionRig(t), testSession(1)
		c.meanwhile(r, &session)
		if got := r.do(CmdCreateSession, session); got.Code != c.want {
			t.Errorf("after %s: %+v", name, got)
		}
	}
}
