package fsm

import (
	"fmt"
	"reflect"
	"testing"
)

func TestNamesakeInheritsNothing(t *testing.T) {
	r := newSessionRig(t)
	as := func(principal string, kind CommandType, body any) Result {
		command, err := NewCommand(kind, RequestID{}, principal, body)
		if err != nil {
			t.Fatal(err)
		}
		result := r.batch(command).Results[0]
		if result.Code != OK {
			t.Fatalf("%s: %+v", kind, result)
		}
		return result
	}
	task := Submit{Tasks: []Submission{{Shape: Shape{}, Spec: spec(t, "x")}}}
	own, other := as("user:u", CmdSubmit, task).First, as("user:u2", CmdSubmit, task).First
	job := JobID(as("user:u", CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 1))}).First)
	as("user:u", CmdCreateSchedule, Schedule{Name: "nightly", Plan: planOf(r.step("a", 1))})
	for _, c := range []CreateToken{{ID: "ci", Creator: "user:u"}, {ID: "child", Creator: "token:ci"}, {ID: "own", Creator: "user:u", Terms: &TokenTerms{Personal: true}}} {
		c.Role, c.Hash = RoleViewer, [32]byte{1}
		r.ok(CmdCreateToken, c)
	}

	r.ok(CmdDeleteUser, DeleteUser{Name: "u"})
	schedule, _ := Schedules.Get(r.s, "default/nightly")
	ci, _ := TokenOrigins.Get(r.s, "ci")
	child, _ := TokenOrigins.Get(r.s, "child")
	for i, owner := range []string{r.task(own).Owner, r.job(job).Owner, schedule.Owner, ci.Creator, ci.Owner, child.Owner} {
		if owner != "deleted:u" {
			t.Errorf("object %d belongs to %q", i, owner)
		}
	}
	if _, kept := FindToken(r.s, "own"); kept || r.task(other).Owner != "user:u2" {
		t.Errorf("personal token kept: %v; another user's task belongs to %s", kept, r.task(other).Owner)
	}

	stale := as("user:u", CmdSubmit, task).First // as if u had been deleted at feature level 2
	r.ok(CmdPutUser, PutUser{User: User{Name: "u", Revision: "1", Credentials: Sealed{KeyID: "k"}}})
	if owner := r.task(stale).Owner; owner != "deleted:u" {
		t.Errorf("the new user's namesake left a task to %s", owner)
	}
	replay(t, r, 3)
}

func TestDisownCoversEveryTableWithOwners(t *testing.T) {
	m, checked := newSessionRig(t).s.m, 0
	for section, def := range tableDefs[:firstTestNumber] {
		if def == nil {
			continue
		}
		sample := reflect.New(reflect.TypeOf(def.row).Elem()).Elem()
		if _, owned := sample.Type().FieldByName("Owner"); !owned {
			continue
		}
		fillSample(sample, "")
		sample.FieldByName("Owner").SetString("user:u")
		record, _ := Marshal(sample.Interface())
		e, err := def.decode(record)
		if err != nil {
			t.Fatalf("%s: %v", def.name, err)
		}
		tree := m.tables.tree(uint8(section)).Put(e)
		m.tables = m.tables.with(uint8(section), tree)
		m.disown("u")
		for _, row := range m.tables.rows(uint8(section)) {
			if checked++; reflect.Indirect(reflect.ValueOf(row)).FieldByName("Owner").String() != "deleted:u" {
				t.Errorf("disown leaves a row of %s: %+v", def.name, row)
			}
		}
	}
	if checked == 0 {
		t.Error("no table has owners")
	}
}

// Nodes of earlier releases must reach the same state.
func TestDeletingAUserChangesThePolicyFromLevel4(t *testing.T) {
	const rule = `permit (principal == Principal::"%s", action, resource);`
	for level, principal := range map[uint32]string{3: "user:u", 4: "deleted:u"} {
		r := newSessionRig(t)
		r.s.m.cluster.Level = level
		r.ok(CmdSetPolicy, SetPolicy{Text: fmt.Sprintf(rule, "user:u")})
		r.ok(CmdDeleteUser, DeleteUser{Name: "u"})
		if want := fmt.Sprintf(rule, principal); r.s.Policy() != want || LatestRevision(r.s, PolicyHistory).Policy != want {
			t.Errorf("at level %d the policy is %s", level, r.s.Policy())
		}
	}
}

func TestDeletedUsersTasksKeepTheirPlaces(t *testing.T) {
	r := newSessionRig(t)
	task := Submission{Shape: Shape{CPUMillis: 10}, Spec: spec(t, "x")}
	command, err := NewCommand(CmdSubmit, RequestID{}, "user:u", Submit{Tasks: []Submission{task, task, task}})
	if err != nil {
		t.Fatal(err)
	}
	first := r.batch(command).Results[0].First
	r.assign(first, 1, "n1")
	r.ok(CmdDeleteUser, DeleteUser{Name: "u"})
	r.assign(first+1, 1, "n1")
	view := r.s.PlanView(9, 9)
	if want := []UserView{{Owner: "deleted:u", Share: Resources{CPUMillis: 20}}}; !reflect.DeepEqual(view.Users, want) {
		t.Errorf("the users are %+v, want %+v", view.Users, want)
	}
	if len(view.Classes) != 1 || view.Classes[0].Ready != 1 || view.Classes[0].Tasks[0].ID != first+2 {
		t.Errorf("the queue has %+v, want only the third task", view.Classes)
	}
}
