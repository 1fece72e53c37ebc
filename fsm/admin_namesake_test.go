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
	r.s.m.deleteUser(u, "")
	if n := pastUsers.Len(r.s); n != maxPastUsers || !wasDeleted(r.s, u) || wasDeleted(r.s, User{Name: "0"}) {
		t.Errorf("%d are remembered, want the latest %d", n, maxPastUsers)
	}
}
