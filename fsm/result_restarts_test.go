package fsm

import "testing"

func TestRestartsIgnorePostponements(t *testing.T) {
	r := newRigAt(t, PastAttemptsLevel)
	id, waiting := r.submit(Shape{Preemptible: true}), r.submit(Shape{})
	want := func(id TaskID, count int64) {
		t.Helper()
		if got := Restarts(r.s, r.task(id)); got != count {
			t.Fatalf("%s has %d restarts, want %d", id, got, count)
		}
	}
	r.assign(id, 1, "w")
	r.giveBack(id)
	want(id, 0)
	r.attemptOn(id, AttemptResult{Reason: EndPreempted})
	r.attemptOn(id, AttemptResult{Reason: EndLost})
	r.assign(id, 4, "w")
	want(id, 2)
	if err := r.restoreBackupOf(r); err != nil {
		t.Fatal(err)
	}
	want(id, 3)
	want(waiting, 0)
}
