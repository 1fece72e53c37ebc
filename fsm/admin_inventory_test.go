package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"
)

// notOwned are the tables that name a principal, but have nothing that could be stopped or transferred.
var notOwned = map[string]string{
	"former_owners":          "it ties entries to their owners",
	"token_origins":          "likewise",
	"refused_identities":     "its subject is a provider's, and no principal",
	"jobs":                   "unfinished ones are listed through their index; see TestInventoryListsWork",
	"workspace_header_rules": "they apply only while their workspace has that owner",
	"former_images":          "a name that goes with its image",
	"bindings":               "a right, which ends with its subject",
	"volume_pins":            "its users are tasks and jobs",
	"memory_volumes":         "its users are memory images",
	"users":                  "listed only with an invitation; see TestInventoryListsWork",
	"lockouts":               "statistics", "ledger": "statistics", "preemptors": "statistics",
	"failing_owners": "statistics", "failing_units": "statistics",
	"lifecycle_events": "history", "workspace_ends": "history", "node_notes": "history", "drain_windows": "history", "successions": "history",
	"settings_history": "history", "policy_history": "history",
}

// guards P8
func TestInventoryCoversEveryTableWithOwners(t *testing.T) {
	listed := 0
	for section, def := range tableDefs[:firstTestNumber] {
		if def == nil || notOwned[def.name] != "" {
			continue
		}
		sample := reflect.New(reflect.TypeOf(def.row).Elem()).Elem()
		fillSample(sample, "")
		owned := false
		for field, owner := range map[string]string{
			"Owner": "user:u", "Creator": "user:u", "CreatedBy": "user:u", "By": "user:u", "Principal": "user:u", "Subject": "user:u", "User": "u",
		} {
			if v := sample.FieldByName(field); v.IsValid() && v.Kind() == reflect.String {
				v.SetString(owner)
				owned = true
			}
		}
		if !owned {
			continue
		}
		record, _ := Marshal(sample.Interface())
		e, err := def.decode(record)
		if err != nil {
			t.Fatalf("%s: %v", def.name, err)
		}
		s := newLatestRig(t, Limits{}).s
		s.m.tables = s.m.tables.with(uint8(section), s.m.tables.tree(uint8(section)).Put(e))
		found := slices.Collect(s.Inventory(InventoryFilter{Owners: map[string]bool{"user:u": true}}, 0))
		if len(found) != 1 {
			t.Errorf("the table %s names a principal, but the inventory lists %d of its rows: add it there, or to notOwned", def.name, len(found))
		}
		listed++
	}
	if listed == 0 {
		t.Error("no table has owners")
	}
}

func (r *rig) issue(id, creator string, change ...func(*CreateToken)) {
	r.t.Helper()
	c := CreateToken{ID: id, Creator: creator, Role: RoleSubmitter, Hash: [32]byte{1}}
	for _, f := range change {
		f(&c)
	}
	r.ok(CmdCreateToken, c)
}

func (r *rig) submitAs(principal string) {
	r.t.Helper()
	r.as(principal, CmdSubmit, Submit{Tasks: []Submission{{Spec: spec(r.t, "x")}}})
}

func (r *rig) wantOwned(principal, want string) {
	r.t.Helper()
	var got []string
	for o := range r.s.Inventory(InventoryFilter{Owners: WithIssued(r.s, principal)}, r.s.Now()) {
		got = append(got, string(o.Kind)+" "+o.ID)
	}
	if fmt.Sprint(got) != want {
		r.t.Fatalf("%s owns %v, want %s", principal, got, want)
	}
}

func TestInventoryListsWork(t *testing.T) {
	r := newSessionRig(t)
	r.issue("ci", "user:u")
	r.issue("child", "token:ci")
	r.issue("grandchild", "token:child")
	r.ok(CmdPutUser, PutUser{User: User{
		Name: "guest", Revision: "1", Credentials: Sealed{KeyID: "k"},
		Invitation: &Invitation{By: "user:u", Through: "token:child", Expires: r.s.Now() + int64(time.Hour)},
	}})
	r.submitAs("token:child")
	r.submitAs("user:other")
	r.as("token:ci", CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 1))})
	r.ok(CmdRevokeToken, RevokeToken{"child"})
	r.ok(CmdRevokeToken, RevokeToken{"ci"})

	const all = "[token grandchild invitation guest job j1 task t1 task t3]"
	r.wantOwned("user:u", all)
	r.wantOwned("token:ci", all)
	r.wantOwned("token:child", "[token grandchild invitation guest task t1]")
	r.ok(CmdDeleteUser, DeleteUser{Name: "u"})
	r.wantOwned("deleted:u", all)
	r.wantOwned("user:u", "[]")
	replay(t, r, 3)
}

// Nodes of earlier releases must reach the same state.
func TestNobodyIsRememberedBelowInventoryLevel(t *testing.T) {
	r := newSessionRig(t)
	r.s.m.cluster.Level = InventoryLevel - 1
	r.issue("ci", "user:u")
	r.ok(CmdRevokeToken, RevokeToken{"ci"})
	r.ok(CmdDeleteUser, DeleteUser{Name: "u"})
	if rows := FormerOwners.List(r.s, ""); len(rows) > 0 {
		t.Errorf("%+v", rows)
	}
}

func TestFormerOwnersAreBounded(t *testing.T) {
	const bound = 10
	r := newLatestRig(t, Limits{Tokens: bound})
	r.issue("busy", "user:u")
	r.submitAs("token:busy")
	r.ok(CmdRevokeToken, RevokeToken{"busy"})
	for i := range 10 * bound {
		r.issue(fmt.Sprint(i), "user:u")
		r.ok(CmdRevokeToken, RevokeToken{fmt.Sprint(i)})
	}
	if n := FormerOwners.Len(r.s); n > bound {
		t.Errorf("%d are remembered", n)
	}
	r.wantOwned("user:u", "[task t1]")
}

func TestExpiredTokensWithWorkGoLast(t *testing.T) {
	r := newLatestRig(t, Limits{Tokens: 3}) // one is the rig's
	expired := func(c *CreateToken) { c.Expires = 1 }
	r.issue("busy", "user:u", expired)
	r.issue("idle", "user:u", expired)
	r.submitAs("token:busy")
	r.issue("new", "user:u")
	r.wantOwned("user:u", "[token busy token new task t1]")
	r.issue("newer", "user:u")
	r.wantOwned("user:u", "[token new token newer task t1]")
}

func TestFormerOwnersGoWithTheirNamespace(t *testing.T) {
	r := newSessionRig(t)
	r.ok(CmdPutNamespace, PutNamespace{Name: "lab"})
	r.issue("confined", "user:u", func(c *CreateToken) { c.Terms = &TokenTerms{Namespace: "lab"} })
	r.ok(CmdBind, Binding{Subject: "user:u", Namespace: "lab", Role: "admin"})
	r.ok(CmdDeleteUser, DeleteUser{Name: "u"})
	if f, _ := FormerOwners.Get(r.s, "deleted:u"); len(f.Roles) != 1 {
		t.Fatalf("%+v", f)
	}
	r.ok(CmdDeleteNamespace, DeleteNamespace{"lab"})
	if rows := FormerOwners.List(r.s, ""); len(rows) != 1 || len(rows[0].Roles) > 0 {
		t.Errorf("%+v", rows)
	}
}

func TestTransferOwned(t *testing.T) {
	r := newSessionRig(t)
	r.ok(CmdPutUser, PutUser{User: User{Name: "heir", Revision: "1", Credentials: Sealed{KeyID: "k"}}})
	r.issue("ci", "user:u")
	r.issue("child", "token:ci")
	r.issue("own", "user:u", func(c *CreateToken) { c.Terms = &TokenTerms{Personal: true} })
	r.submitAs("user:u")
	r.submitAs("user:other")
	r.as("user:u", CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 2))})
	r.as("user:u", CmdCreateSchedule, Schedule{Name: "nightly", Plan: planOf(r.step("a", 1))})
	r.assign(3, 1, "n1")
	r.assign(1, 1, "n1")
	r.ok(CmdPostponeAttempt, PostponeAttempt{Task: 1, Attempt: 1, Message: "m", Code: WaitForOwner})
	r.report(1, 1, "n1", AttemptResult{Reason: EndExit})

	transfer := func(kind OwnedKind, want uint32, ids ...string) {
		t.Helper()
		got := r.ok(CmdTransferOwned, TransferOwned{Kind: kind, Namespace: DefaultNamespace, IDs: ids, From: "user:u", To: "user:heir"})
		if got.Count != want {
			t.Errorf("%d of %s %v moved, want %d", got.Count, kind, ids, want)
		}
	}
	if r.task(1).RetryAt == 0 {
		t.Fatal("the postponed task does not pause")
	}
	transfer(OwnedTask, 1, "t1", "t2", "t3", "t99", "nonsense")
	if r.task(1).RetryAt != 0 {
		t.Error("the task still pauses for its former owner")
	}
	transfer(OwnedJob, 1, "j1", "j9")
	transfer(OwnedJob, 0, "j1")
	transfer(OwnedSchedule, 1, "nightly", "absent")
	transfer(OwnedToken, 2, "child", "ci", "own")
	r.wantOwned("user:u", "[token own]")
	r.wantOwned("user:heir", "[token child token ci schedule nightly job j1 task t1 task t3 task t4]")
	r.wantOwned("token:ci", "[token child]")

	if got := r.do(CmdTransferOwned, TransferOwned{Kind: OwnedTask, Namespace: DefaultNamespace, IDs: []string{"t1"}, From: "user:heir", To: "user:nobody"}); got.Code != CodeNotFound {
		t.Errorf("%+v", got)
	}
	replay(t, r, 3)
}

func TestSecretReadersFollowTheirUser(t *testing.T) {
	r := newSessionRig(t)
	set := func(version uint32, readers ...SecretReader) {
		r.ok(CmdPutSecrets, PutSecrets{Namespace: DefaultNamespace, Readers: readers, Writes: []SecretWrite{{Name: "s", Version: version, Value: Sealed{KeyID: "k"}}}})
	}
	want := func(owner string, entitled bool) {
		t.Helper()
		if s, _ := Secrets.Get(r.s, "default/s"); s.SetWhileEntitled(owner, 0) != entitled {
			t.Errorf("readers %v; want %s entitled: %v", s.Readers, owner, entitled)
		}
	}
	r.submitAs("user:u")
	set(1, SecretReader{"s", "user:u"}, SecretReader{"other", "user:x"})
	want("user:x", false)
	r.ok(CmdDeleteUser, DeleteUser{Name: "u"})
	want("deleted:u", true)
	want("user:u", false)

	r.ok(CmdPutUser, PutUser{User: User{Name: "u", Revision: "1", Credentials: Sealed{KeyID: "k"}}})
	set(2, SecretReader{"s", "user:u"})
	r.ok(CmdDeleteUser, DeleteUser{Name: "u"})
	want("deleted:u", false) // the first one's task must not get it

	r.ok(CmdDeleteSecret, DeleteSecret{DefaultNamespace, "s"})
	if totals := secretTotals.List(r.s, ""); len(totals) > 0 {
		t.Errorf("still charged: %+v", totals)
	}
}
