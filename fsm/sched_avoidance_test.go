package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// These tests are about whose failures count against a node or a unit, and for how long a task waits for another.

// submitArray returns the first task of a new job.
func (r *rig) submitArray(size int, s Shape) TaskID {
	step := r.step("a", size)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: s})
	job := JobID(r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)}).First)
	return FindJobTask(r.s, StepRef{job, 0}, 0).ID
}

// submitWorkspace returns the task of a new durable workspace.
func (r *rig) submitWorkspace(name string, s Shape) TaskID {
	s.CPUMillis, s.MemoryBytes = 500, 64<<20
	encoded, _ := Marshal(Spec{Workspace: name, Durable: true, Shape: s})
	return r.ok(CmdStartWorkspace, StartWorkspace{Create: CreateWorkspace{Name: name, Owner: "alice", Task: Submission{s.Bursting(), encoded}}}).First
}

// otherWork submits, for each kind of work that is not alice's single tasks, a task of a shape.
var otherWork = map[string]func(*rig, Shape) TaskID{
	"a colleague": func(r *rig, s Shape) TaskID { return r.submitFor("bob", s) },
	"an array":    func(r *rig, s Shape) TaskID { return r.submitArray(1, s) },
	"a workspace": func(r *rig, s Shape) TaskID { return r.submitWorkspace(fmt.Sprint("dev", r.index), s) },
}

func TestOnlyAnOwnersSingleTasksShareTheirFailingNodes(t *testing.T) {
	for name, submit := range otherWork {
		r := newJobRig(t, Limits{})
		own := r.submit(Shape{})
		for range failingStreak {
			r.runOn(submit(r, Shape{}), "w", 1)
		}
		if got := r.s.NodesToAvoid(own, r.now); len(got) > 0 {
			t.Errorf("after the failures of %s, it avoids %v", name, got)
		}
		for range failingStreak {
			r.runOn(r.submit(Shape{}), "n1", 1)
		}
		other := submit(r, Shape{})
		if got := r.s.NodesToAvoid(other, r.now); slices.Contains(got, "n1") {
			t.Errorf("%s avoids %v", name, got)
		}
		r.runOn(other, "n1", 0)
		r.wantAvoided(own, 0, "n1")
	}
}

func TestOnlyAnOwnersSingleTasksShareTheirFailingUnits(t *testing.T) {
	for name, submit := range otherWork {
		r := newGPURig(t, "gpu=3")
		own := r.submit(oneGPU)
		for range failingStreak {
			r.runWith(submit(r, oneGPU), "theirs", 1)
		}
		r.failWith("bad", failingStreak)
		other := submit(r, oneGPU)
		if got := r.s.UnitsToAvoid(other, r.now); strings.Contains(fmt.Sprint(got), "bad") {
			t.Errorf("%s avoids %v", name, got)
		}
		r.runWith(other, "bad", 0)
		r.wantAvoidedUnits(own, 0, "bad")
	}
}

func TestRetryDistrustsAFailingNodeAfterItsPause(t *testing.T) {
	r := newThreeNodeRig(t)
	retry, fresh := r.submit(Shape{RetryLimit: 1}), r.submit(Shape{})
	r.runOn(retry, "x", 1)
	for range failingStreak {
		r.runOn(r.submit(Shape{}), "w", 1)
	}
	r.wantAvoided(fresh, time.Minute)
	r.wantAvoided(retry, time.Minute, "w", "x")
	r.wantAvoided(retry, failingOwnerLife, "x")
	r.postponeOn(retry, "disk", "x") // it may have no other node
	r.wantAvoided(retry, time.Minute, "x")
}

func TestSuspectsAreRecentAndHaveBetterPeers(t *testing.T) {
	r := newGPURig(t, "gpu=2")
	first := r.submitArray(failingStreak+3, Shape{})
	suspects := func(after time.Duration) string {
		at := r.now + int64(after)
		return fmt.Sprint(len(SuspectNodes(r.s, at)[DefaultNamespace]), " nodes, ", len(SuspectUnits(r.s, at)[DefaultNamespace]), " units")
	}
	for i := range TaskID(failingStreak) {
		r.runOn(first+i, "n1", 1)
		r.runOn(r.submit(Shape{}), "n1", 1)
	}
	r.failWith("bad", failingStreak)
	for i, want := range []string{"0 nodes, 0 units", "2 nodes, 1 units"} {
		r.runOn(first+failingStreak+TaskID(i), "w", 0)
		r.runWith(r.submit(oneGPU), "good", 0)
		if got := suspects(lastNodePause); got != want {
			t.Errorf("after %d successes: %s", i+1, got)
		}
	}
	if got := suspects(lastNodePause + 1); got != "0 nodes, 0 units" {
		t.Errorf("long afterwards: %s", got)
	}
}

func TestRetryWaitsForABusyNodeOnlyIfItsWorkMoves(t *testing.T) {
	whole := Shape{CPUMillis: 4000, RetryLimit: 1}
	for name, c := range map[string]struct {
		submit func(*rig) (retry, running TaskID)
		age    time.Duration // of the running task
		waits  bool
	}{
		"a task of its array": {func(r *rig) (TaskID, TaskID) { first := r.submitArray(2, whole); return first, first + 1 }, time.Minute, true},
		"of another array":    {func(r *rig) (TaskID, TaskID) { return r.submitArray(1, whole), r.submitArray(1, whole) }, time.Minute, false},
		"a young one like it": {func(r *rig) (TaskID, TaskID) { return r.submit(whole), r.submit(whole) }, elsewhereWait - 1, true},
		"an old one like it":  {func(r *rig) (TaskID, TaskID) { return r.submit(whole), r.submit(whole) }, elsewhereWait, false},
		"a young other one":   {func(r *rig) (TaskID, TaskID) { return r.submit(whole), r.submit(Shape{CPUMillis: 1}) }, 0, false},
	} {
		r := newJobRig(t, Limits{})
		retry, running := c.submit(r)
		r.runOn(retry, "w", 1)
		r.now += int64(time.Minute)
		r.assign(running, 1, "n1")
		if got := r.s.NodesToAvoid(retry, r.now+int64(c.age)); (len(got) > 0) != c.waits {
			t.Errorf("beside %s, it avoids %v", name, got)
		}
	}
}

func TestRetryWaitsForNoNodeThatCouldNeverRunIt(t *testing.T) {
	for name, change := range map[string]func(*Node){
		"too small":     func(n *Node) { n.CPUMillis = 999 },
		"another zone":  func(n *Node) { n.Labels = []Label{{"zone", "b"}} },
		"shutting down": func(n *Node) { n.CPUMillis = 0 },
	} {
		r := newJobRig(t, Limits{})
		r.node("n1", func(n *Node) { n.FeatureLevel = FeatureLevel; change(n) })
		id := r.submit(Shape{CPUMillis: 1000, RetryLimit: 1, Constraints: []Constraint{{Key: "zone", Op: NotExists}}})
		r.runOn(id, "w", 1)
		if got := r.s.NodesToAvoid(id, r.now); len(got) > 0 {
			t.Errorf("the other node is %s, and it avoids %v", name, got)
		}
	}
}

func TestTaskThatHasTriedAllNodesTakesTheOldestThatIsFree(t *testing.T) {
	r := newThreeNodeRig(t)
	id := r.submit(Shape{CPUMillis: 4000})
	r.postponeOn(id, "registry", "x", "n1", "w")
	r.wantAvoided(id, 0, "n1", "w")
	r.assign(r.submit(Shape{CPUMillis: 1}), 1, "x")
	r.wantAvoided(id, 0, "w")
	r.ok(CmdDrainNode, DrainNode{Node: "n1", Drain: true})
	r.wantAvoided(id, elsewhereWait)
}

func TestOnlyTheFirstOfALineWaitsForYoungAttempts(t *testing.T) {
	for code, firstWaits := range map[string]bool{"disk": true, "mount": true, "device": true, "registry": false} {
		r := newJobRig(t, Limits{})
		first, next := r.submit(Shape{CPUMillis: 4000}), r.submit(Shape{CPUMillis: 4000})
		r.now += int64(time.Hour)
		r.postponeOn(first, code, "w")
		r.postponeOn(next, code, "w")
		r.now += int64(time.Minute)
		r.assign(r.submit(Shape{CPUMillis: 1000}), 1, "n1")
		r.wantAvoided(next, 0)
		if got := r.s.NodesToAvoid(first, r.now); (len(got) > 0) != firstWaits {
			t.Errorf("without its %s, it avoids %v", code, got)
		}
	}
}

func TestFullHistoryTriesAllNodesInTurn(t *testing.T) {
	r := newRig(t, Limits{})
	var nodes []NodeID
	for i := range maxTriedNodes + 2 {
		nodes = append(nodes, NodeID(rune('a'+i)))
	}
	r.nodesAt(FeatureLevel, 1000, nodes...)
	id := r.submit(Shape{})
	r.postponeOn(id, "disk", nodes[:maxTriedNodes+1]...)
	r.wantAvoided(id, 0, nodes[:maxTriedNodes+1]...)
	r.postponeOn(id, "disk", nodes[maxTriedNodes+1])
	r.wantAvoided(id, 0, nodes[1:]...)
}

func TestRetriesOfOneTaskBlameNoUnit(t *testing.T) {
	r := newGPURig(t, "gpu=2")
	id := r.submit(Shape{Devices: "gpu=1", RetryLimit: failingStreak})
	for range failingStreak {
		r.runWith(id, "a", 1)
	}
	r.wantAvoidedUnits(r.submit(oneGPU), 0)
}

func TestNodeIsBlamedForAUnitThatItCannotDoWithout(t *testing.T) {
	r := newGPURig(t, "gpu=1")
	r.offer("spare", DeviceOffer{Units: "gpu=1"})
	r.failWith("only", failingStreak)
	fresh := r.submit(oneGPU)
	r.wantAvoided(fresh, 0, "w")
	r.wantAvoidedUnits(fresh, 0)
}

func TestUnitsOfOneNameOnTwoNodesAreToldApart(t *testing.T) {
	r := newGPURig(t, "gpu=2")
	r.offer("spare", DeviceOffer{Units: "gpu=2"})
	onSpare := func(code int32) {
		id := r.submit(oneGPU)
		r.assign(id, 1, "spare")
		r.ok(CmdHoldUnits, HoldUnits{id, 1, []Unit{{"0", "gpu=1"}}})
		r.report(id, 1, "spare", AttemptResult{Reason: EndExit, ExitCode: code})
	}
	fresh := r.submit(oneGPU)
	r.failWith("0", failingStreak-1)
	onSpare(1)
	r.wantAvoidedUnits(fresh, 0)
	r.failWith("0", 1)
	r.offer("w", DeviceOffer{Units: "gpu=2"})
	r.offer("spare", DeviceOffer{Units: "gpu=3"})
	onSpare(0)
	if got := r.s.UnitsToAvoid(fresh, r.now); len(got) != 1 || got[0].Node != "w" || got[0].MustBeFree != "gpu=2" {
		t.Errorf("%+v", got)
	}
	r.assign(fresh, 1, "spare")
	if advice := r.s.AdviseOnUnits(fresh, r.now); len(advice.Avoid)+len(advice.Last) > 0 {
		t.Errorf("the other node is told %+v", advice)
	}
}

func TestRetryAvoidsOnlyTheWorstUnitsIfAllHaveFailed(t *testing.T) {
	r := newGPURig(t, "gpu=2")
	retry := r.submit(Shape{Devices: "gpu=1", RetryLimit: 1, QueueTimeout: 10 * time.Minute})
	r.failWith("bad", failingStreak)
	r.runWith(retry, "good", 1)
	r.wantAvoidedUnits(retry, 5*time.Minute, "bad")
	r.wantAvoidedUnits(retry, 5*time.Minute+1) // half of its queue timeout
	r.assign(retry, 2, "w")
	if advice := r.s.AdviseOnUnits(retry, r.now); !slices.Equal(advice.Avoid, []string{"bad"}) || !slices.Equal(advice.Last, []string{"bad", "good"}) {
		t.Errorf("%+v", advice)
	}
}

func TestWhenABusyUnitIsWorthWaitingFor(t *testing.T) {
	larger := Shape{Devices: "gpu=1", CPUMillis: 1}
	for name, c := range map[string]struct {
		submit    func(*rig) TaskID // the holder of the good unit
		successes int
		waits     bool
	}{
		"a similar task":           {func(r *rig) TaskID { return r.submit(oneGPU) }, 0, true},
		"a colleague's":            {func(r *rig) TaskID { return r.submitFor("bob", oneGPU) }, 0, false},
		"one of another size":      {func(r *rig) TaskID { return r.submit(larger) }, 0, false},
		"any, if the unit is bad":  {func(r *rig) TaskID { return r.submit(larger) }, 2, true},
		"not after a lone success": {func(r *rig) TaskID { return r.submit(larger) }, 1, false},
	} {
		r := newGPURig(t, "gpu=2")
		waiter := r.submit(oneGPU)
		r.failWith("bad", failingStreak+7)
		for range c.successes {
			r.runWith(r.submit(oneGPU), "good", 0)
		}
		r.startWith(c.submit(r), Unit{"good", "gpu=1"})
		r.wantAvoidedUnits(waiter, elsewhereWait-1, "bad")
		if got := r.s.UnitsToAvoid(waiter, r.now+int64(elsewhereWait)); (len(got) > 0) != c.waits {
			t.Errorf("%s: it avoids %+v", name, got)
		}
	}
}

func TestArrayWaitsForItsOwnTaskOnAGoodUnit(t *testing.T) {
	for unit, want := range map[string][]string{"good": {"bad"}, "bad": nil} {
		r := newGPURig(t, "gpu=3")
		const failures = failingStreak + 7
		first := r.submitArray(failures+2, oneGPU)
		for i := range TaskID(failures) {
			r.runWith(first+i, "bad", 1)
		}
		r.startWith(r.submitFor("bob", oneGPU), Unit{"other", "gpu=1"})
		r.startWith(first+failures, Unit{unit, "gpu=1"})
		r.wantAvoidedUnits(first+failures+1, elsewhereWait, want...)
	}
}

func TestAvoidedUnitOnLoanIsNamedOnlyToWhoMayPreempt(t *testing.T) {
	loan := Shape{Devices: "gpu=1", Preemptible: true}
	for name, c := range map[string]struct {
		holder, waiter Shape
		named          bool
	}{
		"a loan":               {loan, oneGPU, true},
		"an ordinary holder":   {oneGPU, oneGPU, false},
		"a preemptible waiter": {loan, loan, false},
	} {
		r := newGPURig(t, "gpu=3")
		r.failWith("bad", failingStreak)
		holder := r.submitFor("bob", c.holder)
		r.startWith(holder, Unit{"bad", "gpu=1"})
		r.startWith(r.submitFor("bob", loan), Unit{"good", "gpu=1"})
		got := r.s.UnitsToAvoid(r.submit(c.waiter), r.now)
		named := len(got) == 1 && got[0].MustBeFree == "gpu=1" && len(got[0].Holders) == 1 && got[0].Holders[0].Task == holder
		if named != c.named || (len(got) > 0) != c.named {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// guards P10
func TestFailuresThatAreRememberedAreBounded(t *testing.T) {
	r := newGPURig(t, "gpu=64")
	r.failWith("worst", 2)
	for i := range maxFailingUnits {
		r.failWith(fmt.Sprint(i), 1)
	}
	units := failingUnits.List(r.s, "")[0].Units
	if len(units) != maxFailingUnits || !slices.ContainsFunc(units, func(u FailingUnit) bool { return u.Unit.Name == "worst" }) {
		t.Errorf("%+v", units)
	}

	fail := func(owner string) {
		r.runWith(r.submitFor(owner, oneGPU), "bad", 1)
		r.runOn(r.submitFor(owner, Shape{}), "n1", 1)
	}
	for i := range maxFailingOwners + 1 {
		fail(fmt.Sprint(i))
	}
	if failingUnits.Len(r.s) != maxFailingOwners || failingOwners.Len(r.s) != maxFailingOwners {
		t.Errorf("%d and %d rows", failingUnits.Len(r.s), failingOwners.Len(r.s))
	}
	r.now += int64(failingOwnerLife)
	fail("later")
	if failingUnits.Len(r.s) != 1 || failingOwners.Len(r.s) != 1 {
		t.Errorf("%d and %d rows outlast their hour", failingUnits.Len(r.s), failingOwners.Len(r.s))
	}
}

func TestWorkerRecordsUnitsOnlyForItsRunningAttempt(t *testing.T) {
	r := newGPURig(t, "gpu=2")
	id := r.submit(Shape{Devices: "gpu=1", RetryLimit: 1})
	unit := Unit{"a", "gpu=1"}
	r.runWith(id, "a", 1)
	r.ok(CmdHoldUnits, HoldUnits{id, 1, []Unit{unit}})
	r.assign(id, 2, "w")
	r.play(
		turn{"the last attempt's", CmdHoldUnits, HoldUnits{id, 1, []Unit{unit}}, OK},
		turn{"more than it wants", CmdHoldUnits, HoldUnits{id, 2, []Unit{unit, unit}}, CodeInvalid},
		turn{"none", CmdHoldUnits, HoldUnits{id, 2, nil}, CodeInvalid},
	)
	if held := HeldUnits(r.s, r.task(id)); len(held) > 0 {
		t.Errorf("it holds %q", held)
	}
	r.ok(CmdHoldUnits, HoldUnits{id, 2, []Unit{unit}})
	if held := HeldUnits(r.s, r.task(id)); !slices.Equal(held, []string{"a"}) {
		t.Errorf("it holds %q", held)
	}
}
