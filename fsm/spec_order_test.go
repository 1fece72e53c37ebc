package fsm

import "testing"

func TestRankKeepsItsReleasedValues(t *testing.T) {
	for want, shape := range map[int]Shape{100: {Priority: 50, Preemptible: true}, 101: {Priority: 50}, 103: {Priority: 51, Sweep: true}} {
		if got := shape.Rank(); got != want {
			t.Errorf("%+v has the rank %d, want %d", shape, got, want)
		}
	}
}
