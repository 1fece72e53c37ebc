package fsm

import (
	"slices"
	"testing"
	"time"
)

func (r *rig) runOn(id TaskID, node NodeID, code int32) {
	r.t.Helper()
	attempt := r.task(id).Attempt + 1
	if !r.assign(id, attempt, node) || !r.report(id, attempt, node, AttemptResult{Reason: EndExit, ExitCode: code}) {
		r.t.Fatalf("task %s cannot run on %s", id, node)
	}
}

func (r *rig) wantAvoided(id TaskID, after time.Duration, want ...NodeID) {
	r.t.Helper()
	if got := slices.Compact(r.s.NodesToAvoid(id, r.now+int64(after))); !slices.Equal(got, want) {
		r.t.Fatalf("after %s, task %s avoids %v, want %v", after, id, got, want)
	}
}

func TestRetryAvoidsItsNodeWhileAnotherIsWorthWaitingFor(t *testing.T) {
	r := newJobRig(t, Limits{})
	id := r.submit(Shape{CPUMillis: 1000, RetryLimit: 1})
	r.wantAvoided(id, 0)
	r.runOn(id, "w", 1)
	r.wantAvoided(id, time.Hour, "w")

	r.assign(r.submit(Shape{CPUMillis: 4000}), 1, "n1") // a service
	r.wantAvoided(id, elsewhereWait-1, "w")
	r.wantAvoided(id, elsewhereWait)

	impatient := r.submit(Shape{RetryLimit: 1, QueueTimeout: 10 * time.Second})
	r.runOn(impatient, "w", 1)
	r.wantAvoided(impatient, 4*time.Second, "w")
	r.wantAvoided(impatient, 6*time.Second)

	r.ok(CmdDrainNode, DrainNode{Node: "n1", Drain: true})
	r.wantAvoided(id, 0)
}

func TestArrayAvoidsANodeWhereItKeepsFailing(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 20))})
	const fresh = 20
	r.runOn(1, "w", 1)
	r.runOn(2, "w", 1)
	r.wantAvoided(fresh, 0)
	r.runOn(3, "w", 1)
	r.wantAvoided(fresh, 0, "w")
	r.wantAvoided(fresh, firstNodePause)
	r.runOn(4, "w", 1)
	r.wantAvoided(fresh, firstNodePause, "w")

	for id := TaskID(5); id <= 7; id++ {
		r.runOn(id, "n1", 1)
	}
	r.wantAvoided(fresh, 0) // it fails everywhere
	if failing := r.job(1).Steps[0].Failing; slices.ContainsFunc(failing, FailingNode.Suspect) {
		t.Fatalf("a node is blamed although nothing has succeeded: %+v", failing)
	}
	r.runOn(8, "n1", 0)
	r.runOn(9, "n1", 0)
	if failing := r.job(1).Steps[0].Failing; len(failing) != 1 || failing[0].Node != "w" || !failing[0].Suspect() {
		t.Fatalf("failing nodes: %+v", failing)
	}

	r.now += int64(time.Hour)
	r.ok(CmdCancelJob, JobRef{1})
	r.ok(CmdRerunJob, RerunJob{ID: 1, Unsuccessful: true})
	again := r.advanceJobs()
	r.wantAvoided(again[0].ID, 0, "w")
	r.runOn(again[1].ID, "w", 0)
	r.wantAvoided(again[0].ID, 0)
	replay(t, r, len(r.log)-4)
}

// Older replicas would stop at the field, or hash another state.
func TestFailingNodesWaitForTheirLevel(t *testing.T) {
	r := newRig(t, Limits{})
	r.node("w", func(n *Node) { n.FeatureLevel = RerunLevel - 1 })
	r.ok(CmdSetFeatureLevel, SetFeatureLevel{RerunLevel - 1})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 2))})
	r.runOn(1, "w", 1)
	if s := r.job(1).Steps[0]; s.Failed != 1 || s.Failing != nil {
		t.Errorf("%+v", s)
	}
}

func TestRetriesOfBadItemsBlameNoNode(t *testing.T) {
	r := newBatchRig(t, 6, 0, 0)
	for _, node := range []NodeID{"n1", "w"} {
		for id := TaskID(1); id <= 3; id++ {
			r.runOn(id, node, 1)
		}
	}
	r.runOn(4, "n1", 0)
	r.runOn(5, "n1", 0)
	if failing := r.job(1).Steps[0].Failing; len(failing) > 0 {
		t.Errorf("failing nodes: %+v", failing)
	}
}

func TestRefusedOutputsBlameNoNode(t *testing.T) {
	r := newBatchRig(t, 3, 0, 0)
	r.assign(1, 1, "w")
	r.report(1, 1, "w", AttemptResult{Reason: EndExit, ExitCode: ExitUnpublished, Message: "the quota is full"})
	if failing := r.job(1).Steps[0].Failing; len(failing) > 0 {
		t.Errorf("failing nodes: %+v", failing)
	}
	r.runOn(2, "w", ExitUnpublished)
	if failing := r.job(1).Steps[0].Failing; len(failing) != 1 {
		t.Errorf("after a command's own exit code, the failing nodes are %+v", failing)
	}
}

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
