package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestRead(t *testing.T) {
	const (
		drawn = "seed 47: 5 nodes, faults every 1s for 3s: [\"kill all\" \"ring\"]\n"
		end   = "    sim_test.go:82: 1 seeds, 1m30s simulated in 1.02s\n"
	)
	for _, c := range []struct {
		name, said string
		want       Result
		broken     []string
	}{
		{name: "held", said: end, want: Result{Simulated: 90 * time.Second}},
		{
			name: "broken",
			said: "    sim_test.go:79: two leaders at 1m0.5s: n1, n2\n    sim_test.go:79: log at 3.2s: x\n" +
				"    sim_test.go:79: two leaders at 4s: y\n    sim_test.go:81: seed 47: 3 nodes\n" + end,
			want: Result{Simulated: 90 * time.Second, Failed: []uint64{47},
				Problems: []string{"two leaders at 1m0.5s: n1, n2", "log at 3.2s: x", "two leaders at 4s: y"}},
			broken: []string{"two leaders", "log"},
		},
		{
			name: "crash", said: "panic: no log at 7\n\ngoroutine 9 [running]:\n", broken: []string{"crash"},
			want: Result{Failed: []uint64{47}, Problems: []string{"crash: panic: no log at 7"}},
		},
		{
			name: "endless", said: "panic: test timed out after 11m\n", broken: []string{"end"},
			want: Result{Failed: []uint64{47}, Problems: []string{"end: the run does not end"}},
		},
	} {
		c.want.Seeds, c.want.Faults = 1, []string{"kill all", "ring"}
		got := read(47, drawn+c.said)
		if diff := cmp.Diff(c.want, got); diff != "" || !slices.Equal(got.Broken(), c.broken) {
			t.Errorf("%s: broke %q, want %q (-want +got):\n%s", c.name, got.Broken(), c.broken, diff)
		}
	}
}
