package fsm

import "testing"

func TestSweepPriority(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.assign(r.submitFor("user:lender", Shape{CPUMillis: 100, Preemptible: true}), 1, "n1")
	for _, c := range []struct {
		owner       string
		asked, want int
	}{{"user:ann", 50, 0}, {"user:ann", 1, 0}, {"user:ann", 80, 79}, {"user:lender", 50, 50}} {
		if got := r.s.SweepPriority(DefaultNamespace, c.owner, c.asked); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
