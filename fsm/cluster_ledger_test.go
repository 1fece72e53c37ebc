package fsm

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"
)

const (
	hourNanos  = int64(time.Hour)
	hourMillis = 3_600_000
)

// newLedgerRig returns a state at midnight of the day that it returns.
func newLedgerRig(t *testing.T) (*rig, Day) {
	r := newLatestRig(t, Limits{FinishedKept: 1})
	day := DayOf(r.now) + 1
	r.now = day.startMillis() * int64(time.Millisecond)
	return r, day
}

func (r *rig) startAttempt(s Shape) TaskID {
	id := r.submit(s)
	if !r.assign(id, 1, "n1") {
		r.t.Fatal("the task was not assigned")
	}
	return id
}

func (r *rig) consumed(first, last Day) (sum Consumption) {
	for _, c := range r.s.Ledger(first, last, r.now).Tasks {
		sum.add(c)
	}
	return sum
}

func TestLedgerCountsEveryAttempt(t *testing.T) {
	r, day := newLedgerRig(t)
	id := r.startAttempt(Shape{CPUMillis: 2000, MemoryBytes: 1 << 30, RetryLimit: 1})
	used := AttemptResult{Reason: EndExit, ExitCode: 1, CPUTime: time.Minute, MemoryPeakBytes: 100 << 20, WallTime: time.Hour}
	r.now += hourNanos
	r.report(id, 1, "n1", used)
	r.report(id, 1, "n1", used) // a repeated report counts once

	r.assign(id, 2, "n1")
	r.now += hourNanos
	r.ok(CmdRegisterNode, RegisterNode{Node: Node{ID: "n1", Addr: "127.0.0.1:1", CPUMillis: 4000, MemoryBytes: 4 << 30, Incarnation: 2, FeatureLevel: FeatureLevel}})
	r.node("n2", func(n *Node) { n.FeatureLevel = FeatureLevel })

	if !r.assign(id, 3, "n2") {
		t.Fatal("the lost attempt was not followed by another")
	}
	r.now += hourNanos
	if got := r.consumed(day, day); got.Attempts != 2 || got.Millis != 3*hourMillis {
		t.Errorf("while the third attempt runs: %+v", got)
	}
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{id}})
	r.report(id, 3, "n2", used)
	r.report(id, 3, "n2", used)

	want := Consumption{
		Attempts: 3, Millis: 3 * hourMillis, CPUReservedMicros: 6 * time.Hour.Microseconds(), CPUUsedMicros: 2 * time.Minute.Microseconds(),
		MemoryReserved: 1024 * 3 * hourMillis, MemoryUsed: 100 * 2 * hourMillis,
	}
	r.finishTasks(DefaultNamespace, 3)
	r.archiveAll()
	if !r.s.Forgotten(id) {
		t.Fatal("the task is still in the state")
	}
	if got := r.consumed(day, day); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	restored := newLatestRig(t, Limits{})
	restored.now = r.now
	for range 2 {
		if err := restored.restoreBackupOf(r); err != nil {
			t.Fatal(err)
		}
		if got := restored.consumed(day, day); got != want {
			t.Errorf("after a restore: got %+v, want %+v", got, want)
		}
	}
}

func TestLedgerSplitsAtMidnight(t *testing.T) {
	r, day := newLedgerRig(t)
	r.now += 23 * hourNanos
	id := r.startAttempt(Shape{CPUMillis: 1000})
	r.now += 4 * hourNanos
	if got := r.consumed(day, day).Millis; got != hourMillis {
		t.Errorf("the running attempt has %d ms on its first day", got)
	}
	r.report(id, 1, "n1", AttemptResult{Reason: EndExit, CPUTime: 4 * time.Second})
	for day, want := range map[Day]Consumption{
		day - 1: {},
		day:     {Millis: hourMillis, CPUReservedMicros: 3600e6, CPUUsedMicros: 1e6},
		day + 1: {Attempts: 1, Millis: 3 * hourMillis, CPUReservedMicros: 3 * 3600e6, CPUUsedMicros: 3e6},
	} {
		if got := r.consumed(day, day); got != want {
			t.Errorf("day %d: got %+v, want %+v", day, got, want)
		}
	}
}

func TestLedgerIntegratesStoredFiles(t *testing.T) {
	r, day := newLedgerRig(t)
	r.now += 12 * hourNanos
	digest := r.putChunk(DefaultNamespace, "a", 1<<20)
	r.now += 42 * hourNanos // 06:00 on the third day
	r.putChunk(DefaultNamespace, "b", 2<<20)
	r.now += 6 * hourNanos
	r.ok(CmdSweepBlobs, SweepBlobs{Delete: []string{DefaultNamespace + "/" + digest}, Before: r.now})
	r.now += hourNanos
	for days, want := range map[[2]Day]float64{{-5, -1}: 0, {0, 0}: 12, {1, 1}: 24, {2, 2}: 12 + 2*7, {-5, 5}: 62, {3, 4}: 0} {
		got := r.s.Ledger(day+days[0], day+days[1], r.now).StoredByteSeconds[DefaultNamespace] / (3600 << 20)
		if math.Abs(got-want) > 1e-6 {
			t.Errorf("days %v: %g MiB hours, want %g", days, got, want)
		}
	}
}

func TestLedgerIsBounded(t *testing.T) {
	r, day := newLedgerRig(t)
	runAs := func(owner string) {
		cmd, err := NewCommand(CmdSubmit, RequestID{}, owner, Submit{[]Submission{{Shape{}, spec(t, "x")}}})
		if err != nil {
			t.Fatal(err)
		}
		id := r.batch(cmd).Results[0].First
		r.assign(id, 1, "n1")
		r.report(id, 1, "n1", AttemptResult{Reason: EndExit})
	}
	for i := range maxLedgerOwners + 5 {
		runAs(fmt.Sprint("token:", i))
	}
	tasks := r.s.Ledger(day, day, r.now).Tasks
	if others := tasks[Account{DefaultNamespace, OtherOwners}]; len(tasks) != maxLedgerOwners+1 || others.Attempts != 5 {
		t.Errorf("%d accounts, and %+v for the others", len(tasks), others)
	}
	r.now += LedgerDays * 24 * hourNanos
	r.ok(CmdAcceptGap, AcceptGap{GapTo: r.now})
	runAs("token:late")
	if rows := ledger.Len(r.s); rows != 1 {
		t.Errorf("%d rows after the first day expired", rows)
	}
}

func TestLedgerLeavesWithItsNamespace(t *testing.T) {
	r, _ := newLedgerRig(t)
	r.ok(CmdPutNamespace, PutNamespace{Name: "lab"})
	r.putChunk("lab", "a", 1<<20)
	for _, namespace := range []string{"lab", ""} {
		r.report(r.startAttempt(Shape{Namespace: namespace}), 1, "n1", AttemptResult{Reason: EndExit})
	}
	r.ok(CmdDeleteNamespace, DeleteNamespace{Name: "lab"})
	if rows := ledger.List(r.s, ""); len(rows) != 1 || rows[0].Namespace != DefaultNamespace {
		t.Errorf("rows: %+v", rows)
	}
}

func TestLedgerWaitsForItsLevelAndWakesNobody(t *testing.T) {
	old := newRig(t, Limits{})
	old.node("n1", nil)
	old.report(old.startAttempt(Shape{}), 1, "n1", AttemptResult{Reason: EndExit})
	if rows := ledger.Len(old.s); rows != 0 {
		t.Errorf("%d rows below the ledger's level", rows)
	}

	r, _ := newLedgerRig(t)
	report := Report{Node: "n1", Incarnation: 1, Reports: []AttemptReport{{Task: r.startAttempt(Shape{}), Attempt: 1, Result: AttemptResult{Reason: EndExit}}}}
	cmd, err := NewCommand(CmdReport, RequestID{}, "", report)
	if err != nil {
		t.Fatal(err)
	}
	changes := r.batch(cmd).Changes
	if ledger.Len(r.s) != 1 || slices.ContainsFunc(changes, func(c Change) bool { return c.Kind == ChangeTable }) {
		t.Errorf("%d rows, and the changes %+v", ledger.Len(r.s), changes)
	}
}
