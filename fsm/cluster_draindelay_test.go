package fsm

import (
	"testing"
	"time"
)

func TestDrainDelayLastsUntilItIsReplaced(t *testing.T) {
	r := newLatestRig(t, Limits{})
	expect := func(step string, want time.Duration) {
		t.Helper()
		note, _ := NodeNotes.Get(r.s, "n1")
		if left := max(0, time.Duration(note.MoveAt-r.now)); left.Round(time.Minute) != want {
			t.Errorf("%s: workspaces move in %v, want %v", step, left, want)
		}
	}
	drain := func(after time.Duration) Result {
		return r.do(CmdCloseNode, CloseNode{Node: "n1", Drain: true, Closed: true, MoveAfter: &after})
	}
	drain(time.Hour)
	expect("a drain", time.Hour)
	r.ok(CmdDrainNode, DrainNode{Node: "n1", Drain: true})
	expect("a repetition without a time", time.Hour)
	drain(0)
	expect("a repetition with 0s", 0)
	drain(time.Hour)
	r.ok(CmdDrainNode, DrainNode{Node: "n1"})
	r.ok(CmdDrainNode, DrainNode{Node: "n1", Drain: true})
	expect("the next drain", 0)
	if (&CloseNode{Node: "n1", MoveAfter: new(-time.Second)}).validate() == nil {
		t.Error("a negative time is valid")
	}
}
