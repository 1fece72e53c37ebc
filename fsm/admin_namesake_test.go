package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// namesakeRig is a cluster on which users named dan come and go.
type namesakeRig struct {
	*rig
	test *testing.T
}

func newNamesakeRig(t *testing.T) namesakeRig { return namesakeRig{newSessionRig(t), t} }

// create adds a dan. The delay keeps different clusters from creating theirs at the same time.
func (r namesakeRig) create(delay time.Duration) {
	r.now += int64(delay)
	r.addUser(User{Name: "dan"})
}

func (r namesakeRig) replace() {
	r.ok(CmdDeleteUser, DeleteUser{"dan"})
	r.create(time.Second)
}

func (r namesakeRig) equip() {
	r.ok(CmdBind, Binding{"user:dan", DefaultNamespace, "admin"})
	r.ok(CmdSetPolicy, SetPolicy{Text: `permit (principal == Principal::"user:dan", action, resource);`})
	r.issue("laptop", "user:dan", withTerms(TokenTerms{Personal: true}))
	r.issue("ci", "user:dan")
	r.submitAs("user:dan")
}

func (r namesakeRig) restore(backup namesakeRig) {
	r.test.Helper()
	if err := r.restoreBackupOf(backup.rig); err != nil {
		r.test.Fatal(err)
	}
}

func (r namesakeRig) backup() namesakeRig {
	saved := newNamesakeRig(r.test)
	saved.restore(r)
	return saved
}

// wantInherited checks whether the present dan has what equip gave.
func (r namesakeRig) wantInherited(want bool) {
	r.test.Helper()
	_, personal := FindToken(r.s, "laptop")
	key, _ := TokenOrigins.Get(r.s, "ci")
	for what, got := range map[string]bool{
		"binding": len(BindingsOf(r.s, "user:dan")) > 0, "rule": strings.Contains(r.s.Policy(), "user:dan"),
		"personal token": personal, "key": key.Owner != "deleted:dan", "task": r.task(1).Owner != "deleted:dan",
	} {
		if got != want {
			r.test.Errorf("dan has the %s: %t, want %t", what, got, want)
		}
	}
}

// guards P8
func TestRestoreTellsNamesakesApart(t *testing.T) {
	for name, run := range map[string]func(original, backup, fresh namesakeRig){
		"a namesake gets nothing": func(original, backup, _ namesakeRig) {
			original.replace()
			original.replace()
			original.ok(CmdSetPolicy, SetPolicy{})
			FormerOwners.Delete(original.s.m, "deleted:dan") // as a sweep does
			for range 2 {
				original.restore(backup)
				original.wantInherited(false)
			}
		},
		"a later backup knows of the deletion": func(original, backup, fresh namesakeRig) {
			original.replace()
			fresh.restore(original)
			fresh.restore(backup)
			fresh.wantInherited(false)
		},
		"a deleted user comes back if the name is free": func(original, backup, fresh namesakeRig) {
			original.ok(CmdDeleteUser, DeleteUser{"dan"})
			original.restore(backup)
			if u, ok := Users.Get(original.s, "dan"); !ok || wasDeleted(original.s, u) || original.task(1).Owner != "user:dan" {
				original.test.Error("dan is not back with his task")
			}
		},
		"a person is created again on a new cluster, and later leaves": func(_, backup, fresh namesakeRig) {
			fresh.create(time.Minute)
			fresh.replace() // the first try had a mistake
			for range 2 {
				fresh.restore(backup)
				fresh.wantInherited(true)
			}
			fresh.replace()
			fresh.restore(backup)
			fresh.wantInherited(false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			original := newNamesakeRig(t)
			original.create(time.Second)
			original.equip()
			run(original, original.backup(), newNamesakeRig(t))
		})
	}
}

func TestRestoreGivesALeaverNothingOfALaterNamesake(t *testing.T) {
	r := newNamesakeRig(t)
	r.create(time.Second)
	earlier := r.backup()
	r.replace()
	r.equip()
	earlier.restore(r)
	earlier.wantInherited(false)
}

func TestPreviewListsMergedNamesakes(t *testing.T) {
	check := func(what string, cluster, backup namesakeRig, want bool) {
		t.Helper()
		changes, _, err := cluster.s.PreviewRestore(bytes.NewReader(portable(t, backup.s)))
		got := slices.ContainsFunc(changes, func(c RestoreChange) bool {
			return c.Kind == "namesakes" && slices.Contains(c.Names, "dan")
		})
		if err != nil || got != want {
			t.Errorf("%s: dan is listed: %t, want %t (%v)", what, got, want, err)
		}
	}
	r := newNamesakeRig(t)
	r.create(time.Second)
	first, _ := Users.Get(r.s, "dan")
	earlier := r.backup()
	check("the same user", r, earlier, false)
	check("a free name", newNamesakeRig(t), earlier, false)
	r.replace()
	check("the cluster knows of the deletion", r, earlier, false)
	check("the backup knows of the deletion", earlier, r, false)
	pastUsers.Delete(r.s.m, pastUserOf(first).key())
	check("the deletion was not recorded", r, earlier, true)
}

func TestPastUsersAreBounded(t *testing.T) {
	r := newSessionRig(t)
	for i := range maxPastUsers {
		pastUsers.Put(r.s.m, pastUser{Name: fmt.Sprint(i), DeletedAt: int64(i + 1)})
	}
	u, _ := Users.Get(r.s, "u")
	r.s.m.deleteUser(u)
	if n := pastUsers.Len(r.s); n != maxPastUsers || !wasDeleted(r.s, u) || wasDeleted(r.s, User{Name: "0"}) {
		t.Errorf("%d are remembered, want the latest %d", n, maxPastUsers)
	}
}
