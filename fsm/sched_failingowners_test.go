package fsm

import (
	"testing"
	"time"
)

func TestSingleTasksAvoidANodeWhereTheirOwnerKeepsFailing(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdPutNamespace, PutNamespace{Name: "other"})
	fresh, otherTenant := r.submit(Shape{}), r.submit(Shape{Namespace: "other"})
	byBob, err := NewCommand(CmdSubmit, RequestID{}, "bob", Submit{Tasks: []Submission{{Spec: spec(t, "job")}}})
	if err != nil {
		t.Fatal(err)
	}
	otherOwner := r.batch(byBob).Results[0].First
	for range failingStreak {
		r.wantAvoided(fresh, 0)
		r.runOn(r.submit(Shape{}), "w", 127)
	}
	r.wantAvoided(fresh, 0, "w")
	r.wantAvoided(fresh, firstNodePause)
	r.wantAvoided(otherTenant, 0)
	r.wantAvoided(otherOwner, 0)

	for range 2 {
		if suspects := SuspectNodes(r.s, r.now); len(suspects) > 0 {
			t.Fatalf("blamed before enough has succeeded elsewhere: %+v", suspects)
		}
		r.runOn(r.submit(Shape{}), "n1", 0)
	}
	if suspects := SuspectNodes(r.s, r.now)[DefaultNamespace]; len(suspects) != 1 || suspects[0].Node != "w" {
		t.Errorf("the suspects are %+v", suspects)
	}
	if suspects := SuspectNodes(r.s, r.now+int64(time.Hour)); len(suspects) > 0 {
		t.Errorf("an hour later: %+v", suspects)
	}
	r.runOn(r.submit(Shape{}), "w", 0)
	r.wantAvoided(fresh, 0)
	if n := failingOwners.Len(r.s); n != 0 {
		t.Errorf("%d rows are left", n)
	}
	replay(t, r, len(r.log)-4)
}
