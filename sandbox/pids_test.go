package sandbox

import (
	"slices"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/layout"
)

func smallestGap(numbers []int) int {
	sorted := slices.Sorted(slices.Values(numbers))
	gap := sorted[len(sorted)-1]
	for i := range sorted[1:] {
		gap = min(gap, sorted[i+1]-sorted[i])
	}
	return gap
}

func TestSpreadKeepsItsDistance(t *testing.T) {
	const n = 30720
	for _, s := range []layout.Spread{0, 1 << 63, 1<<64 - 1} {
		numbers := []int{s.Next(n)}
		for k := 2; k <= 500; k++ {
			numbers = append(numbers, s.Next(n))
			if gap := smallestGap(numbers); gap < n/(3*k) || slices.Max(numbers) >= n {
				t.Fatalf("%d numbers up to %d are only %d apart", k, slices.Max(numbers), gap)
			}
		}
	}
}

func TestGuestsStartApartFromThoseThatLive(t *testing.T) {
	g := &GVisor{living: map[*Guest]bool{}}
	var starts []int
	for i := range 3000 {
		skip := g.pidsToSkip()
		if i%100 == 0 { // the others end at once
			g.living[&Guest{skipPIDs: skip}] = true
			starts = append(starts, skip)
		}
	}
	if gap := smallestGap(starts); gap < guestPIDGap {
		t.Errorf("two guests start %d apart", gap)
	}
	for range maxSkippedPIDs { // more than there is room for
		g.living[&Guest{skipPIDs: g.pids.Next(maxSkippedPIDs)}] = true
	}
	if a, b := g.pidsToSkip(), g.pidsToSkip(); a == b {
		t.Errorf("on a full node, two guests start at %d", a)
	}
}

func TestSandboxesHaveDifferentProcessIDs(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	inParallel(t)
	both(t, func(t *testing.T, r *Runtime) {
		var pids []int
		for range 12 {
			pids = append(pids, int(numberOf(t, runSpec(t, r, shell(`sh -c 'echo $$'; true`)))))
		}
		if smallestGap(pids) < 500 {
			t.Errorf("the tasks' children have the IDs %v", pids)
		}
	})
}
