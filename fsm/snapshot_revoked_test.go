package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"
)

func TestRestoreKeepsRevokedAccessOnRequest(t *testing.T) {
	leave := func(r namesakeRig) { r.ok(CmdDeleteUser, DeleteUser{"dan"}) }
	revoke := func(r namesakeRig) {
		r.ok(CmdRevokeToken, RevokeToken{ID: "laptop"})
		r.ok(CmdRevokeToken, RevokeToken{ID: "ci"})
		r.ok(CmdUnbind, Binding{"user:dan", DefaultNamespace, "admin"})
	}
	for name, c := range map[string]struct {
		end     func(namesakeRig)
		keep    bool
		origin  string // "own" for the cluster's ID
		want    string // whether the user, the laptop's token, the other token and the binding exist
		dropped int
	}{
		"by default a user comes back": {leave, false, "own", "true true true true", 0},
		"and so do tokens":             {revoke, false, "own", "true true true true", 0},
		"a leaver":                     {leave, true, "own", "false false true false", 3},
		"a lost laptop":                {revoke, true, "own", "true false false false", 3},
		"a backup of an older release": {revoke, true, "", "true false false false", 3},
		"a leaver on a successor":      {leave, true, "original", "false false true false", 3},
		"tokens on a successor":        {revoke, true, "original", "true true false true", 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := newNamesakeRig(t)
			r.create(time.Second)
			r.equip()
			var backup, merged bytes.Buffer
			snap := r.s.Snapshot()
			if c.origin != "own" {
				snap.meta.Cluster.ID = c.origin
			}
			if _, err := snap.WritePortable(&backup); err != nil {
				t.Fatal(err)
			}
			snap.Release()
			c.end(r)
			outcome, err := r.s.MergePortableWith(&backup, &merged, RestoreOptions{KeepRevoked: c.keep})
			if err == nil {
				err = r.s.Restore(&merged)
			}
			if err != nil {
				t.Fatal(err)
			}
			_, user := Users.Get(r.s, "dan")
			_, laptop := FindToken(r.s, "laptop")
			_, ci := FindToken(r.s, "ci")
			dropped := 0
			for _, change := range outcome.KeptRevoked {
				dropped += len(change.Names)
			}
			got := fmt.Sprint(user, laptop, ci, len(BindingsOf(r.s, "user:dan")) > 0)
			if got != c.want || dropped != c.dropped || outcome.UnknownHistory != (c.origin == "original") {
				t.Errorf("got %s after %+v, want %s", got, outcome, c.want)
			}
			if owners := r.s.m.ownersOfWork(); owners[FormerPrincipal("dan")] == user {
				t.Errorf("the restored work belongs to %v", owners)
			}
		})
	}
}

func TestRestoreKeepsRemovedRolesAndSettingsOut(t *testing.T) {
	for name, c := range map[string]struct {
		keep, foreign, fresh bool
		want                 string // whether the role, the provider and another setting exist
		named                int
	}{
		"by default":    {want: "true true true"},
		"on request":    {keep: true, want: "false false true", named: 2},
		"a successor":   {keep: true, foreign: true, want: "true false true", named: 1},
		"a new cluster": {keep: true, foreign: true, fresh: true, want: "true true true"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newNamesakeRig(t)
			r.ok(CmdPutRole, PutRole{Role: CustomRole{"reviewer", []string{"get-task"}}})
			r.ok(CmdChangeSettings, ChangeSettings{Set: []Setting{{"login.providers", `{"sso":{}}`}, {"backup.keep", "3"}}})
			var backup, merged bytes.Buffer
			snap := r.s.Snapshot()
			if c.foreign {
				snap.meta.Cluster.ID = "original"
			}
			if _, err := snap.WritePortable(&backup); err != nil {
				t.Fatal(err)
			}
			snap.Release()
			r.ok(CmdDeleteRole, DeleteRole{"reviewer"})
			r.ok(CmdChangeSettings, ChangeSettings{Replace: true})
			if c.fresh {
				r = newNamesakeRig(t)
			}
			outcome, err := r.s.MergePortableWith(&backup, &merged, RestoreOptions{KeepRevoked: c.keep})
			if err == nil {
				err = r.s.Restore(&merged)
			}
			if err != nil {
				t.Fatal(err)
			}
			_, role := CustomRoles.Get(r.s, "reviewer")
			_, provider := SettingValues.Get(r.s, "login.providers")
			_, other := SettingValues.Get(r.s, "backup.keep")
			named := 0
			for _, change := range outcome.KeptRevoked {
				named += len(change.Names)
			}
			if got := fmt.Sprint(role, provider, other); got != c.want || named != c.named {
				t.Errorf("got %s after %+v, want %s", got, outcome, c.want)
			}
		})
	}
}
