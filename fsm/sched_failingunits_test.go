package fsm

import (
	"slices"
	"testing"
	"time"
)

var oneGPU = Shape{Devices: "gpu=1"}

func newGPURig(t *testing.T, units Devices) *rig {
	r := newJobRig(t, Limits{})
	r.offer("w", DeviceOffer{Units: units})
	return r
}

func (r *rig) startWith(id TaskID, unit Unit) (attempt uint32) {
	r.t.Helper()
	attempt = r.task(id).Attempt + 1
	if !r.assign(id, attempt, "w") {
		r.t.Fatalf("task %s cannot start", id)
	}
	r.ok(CmdHoldUnits, HoldUnits{id, attempt, []Unit{unit}})
	return attempt
}

func (r *rig) runWith(id TaskID, unit string, code int32) {
	r.t.Helper()
	r.report(id, r.startWith(id, Unit{unit, "gpu=1"}), "w", AttemptResult{Reason: EndExit, ExitCode: code})
}

func (r *rig) failWith(unit string, times int) {
	r.t.Helper()
	for range times {
		r.runWith(r.submit(oneGPU), unit, 1)
	}
}

func (r *rig) wantAvoidedUnits(id TaskID, after time.Duration, want ...string) {
	r.t.Helper()
	var got []string
	for _, avoided := range r.s.UnitsToAvoid(id, r.now+int64(after)) {
		for _, u := range avoided.Units {
			got = append(got, u.Name)
		}
	}
	if !slices.Equal(got, want) {
		r.t.Fatalf("after %s, task %s avoids %q, want %q", after, id, got, want)
	}
}

func TestBrokenUnitCostsOnlyItself(t *testing.T) {
	r := newGPURig(t, "gpu=3")
	r.offer("spare", DeviceOffer{Units: "gpu=1"})
	r.ok(CmdPutNamespace, PutNamespace{Name: "other"})
	fresh, otherTenant := r.submit(oneGPU), r.submit(Shape{Namespace: "other", Devices: "gpu=1"})
	r.failWith("bad", failingStreak-1)
	r.wantAvoidedUnits(fresh, 0)
	r.failWith("bad", 1)
	r.wantAvoidedUnits(fresh, 0, "bad")
	r.wantAvoidedUnits(fresh, firstNodePause)
	r.wantAvoidedUnits(otherTenant, 0)
	r.wantAvoided(fresh, 0)

	for range 2 {
		if suspects := SuspectUnits(r.s, r.now); len(suspects) > 0 {
			t.Fatalf("blamed before enough has succeeded with other units: %+v", suspects)
		}
		r.runWith(r.submit(oneGPU), "good", 0)
	}
	if suspects := SuspectUnits(r.s, r.now)[DefaultNamespace]; len(suspects) != 1 || suspects[0].Unit.Name != "bad" {
		t.Errorf("the suspects are %+v", suspects)
	}

	r.startWith(otherTenant, Unit{"bad", "gpu=1"})
	r.wantAvoidedUnits(fresh, 0) // every free unit is good
	r.report(otherTenant, 1, "w", AttemptResult{Reason: EndExit})
	r.wantAvoidedUnits(fresh, 0, "bad")
	r.runWith(r.submit(oneGPU), "bad", 0)
	if rows := failingUnits.Len(r.s) + heldUnits.Len(r.s); rows != 0 {
		t.Errorf("%d rows are left", rows)
	}
	replay(t, r, len(r.log)-5)
}

func TestRetryGetsAnotherUnitWhileThereIsOne(t *testing.T) {
	r := newGPURig(t, "gpu=2")
	id := r.submit(Shape{Devices: "gpu=1", RetryLimit: 2})
	r.runWith(id, "a", 1)
	r.wantAvoidedUnits(id, time.Minute, "a")
	r.assign(id, 2, "w")
	if advice := r.s.AdviseOnUnits(id, r.now+int64(time.Minute)); !slices.Equal(advice.Avoid, []string{"a"}) {
		t.Errorf("its worker is told %+v", advice)
	}
	r.ok(CmdHoldUnits, HoldUnits{id, 2, []Unit{{"b", "gpu=1"}}})
	r.report(id, 2, "w", AttemptResult{Reason: EndExit, ExitCode: 1})
	r.wantAvoidedUnits(id, 0)
}

func TestOnlySiblingsWaitForALongTasksUnit(t *testing.T) {
	r := newGPURig(t, "gpu=2")
	r.startWith(r.submit(oneGPU), Unit{"good", "gpu=1"})
	sibling := r.submit(oneGPU)
	r.failWith("bad", 20)
	r.now += int64(time.Minute)
	fixed := r.submit(oneGPU)
	r.wantAvoidedUnits(sibling, time.Minute, "bad")
	r.wantAvoidedUnits(fixed, time.Minute)
}

func TestWithdrawnUnitIsNoLongerAvoided(t *testing.T) {
	r := newGPURig(t, "gpu=3")
	r.failWith("bad", 20)
	r.offer("w", DeviceOffer{Units: "gpu=2"})
	r.wantAvoidedUnits(r.submit(oneGPU), 0)
}

func TestNodeIsBlamedOnceAllItsUnitsFail(t *testing.T) {
	r := newGPURig(t, "gpu=2")
	r.offer("spare", DeviceOffer{Units: "gpu=1"})
	r.failWith("a", 1)
	r.failWith("b", failingStreak)
	r.wantAvoided(r.submit(oneGPU), 0, "w")
}

func TestFailingUnitsGoWithTheirNamespace(t *testing.T) {
	r := newGPURig(t, "gpu=2")
	r.ok(CmdPutNamespace, PutNamespace{Name: "ml"})
	r.runWith(r.submit(Shape{Namespace: "ml", Devices: "gpu=1"}), "a", 1)
	before := failingUnits.Len(r.s)
	r.ok(CmdDeleteNamespace, DeleteNamespace{Name: "ml"})
	if after := failingUnits.Len(r.s); before != 1 || after != 0 {
		t.Errorf("%d of %d rows are left", after, before)
	}
}
