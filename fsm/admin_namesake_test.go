package fsm

import (
	"fmt"
	"testing"
)

func TestPastUsersAreBounded(t *testing.T) {
	r := newSessionRig(t)
	for i := range maxPastUsers {
		pastUsers.Put(r.s.m, pastUser{Name: fmt.Sprint(i), DeletedAt: int64(i + 1)})
	}
	u, _ := Users.Get(r.s, "u")
	r.s.m.deleteUser(u, CredentialIDs{})
	if n := pastUsers.Len(r.s); n != maxPastUsers || !wasDeleted(r.s, u) || wasDeleted(r.s, User{Name: "0"}) {
		t.Errorf("%d are remembered, want the latest %d", n, maxPastUsers)
	}
}

func TestLastCredentialsFollowThePerson(t *testing.T) {
	r := newSessionRig(t)
	add := func(u User) User {
		r.now += second
		r.addUser(u)
		u, _ = Users.Get(r.s, u.Name)
		return u
	}
	remove := func(u User, password string) {
		r.ok(CmdDeleteUser, DeleteUser{Name: u.Name, Revision: u.Revision, Last: CredentialIDs{Password: password}})
	}
	want := func(u User, password, after string) {
		t.Helper()
		if got := LastCredentialsOf(r.s, u).Password; got != password {
			t.Errorf("after %s the last password is %q, want %q", after, got, password)
		}
	}
	ann := add(User{Name: "ann"})
	remove(ann, "first")
	namesake := add(User{Name: "ann"})
	remove(namesake, "another's")
	want(ann, "first", "a namesake's deletion")
	want(namesake, "another's", "the namesake's own deletion")

	restored := add(User{Name: "ann", RestoredFrom: ann.Original()})
	remove(restored, "second")
	remove(add(User{Name: "renamed", RestoredFrom: ann.Original()}), "third")
	want(ann, "third", "two restores")
	want(restored, "third", "a later restore")
	remove(add(User{Name: "ann", RestoredFrom: ann.Original()}), "")
	want(ann, "third", "the deletion of an account that did not open")

	bob := add(User{Name: "bob"})
	r.ok(CmdDeleteUser, DeleteUser{Name: "bob", Revision: "earlier", Last: CredentialIDs{"replaced", "replaced"}})
	if last := LastCredentialsOf(r.s, bob); last.Password == "" || last.Password == "replaced" || last.Factors == "" || last.Factors == "replaced" {
		t.Errorf("a change just before the deletion leaves %+v", last)
	}
}
