package fsm

import "testing"

func TestCheckpointNamesItsEntry(t *testing.T) {
	r := newLatestRig(t, Limits{})
	for _, kind := range []string{CheckpointHash, CheckpointBackup, CheckpointContent} {
		r.ok(CmdSetCheckpoint, SetCheckpoint{kind, "n1"})
		if got, _ := Checkpoints.Get(r.s, kind); got != (Checkpoint{Kind: kind, Index: r.index, At: r.now, Node: "n1"}) {
			t.Errorf("%s: %+v", kind, got)
		}
	}
	if got := r.do(CmdSetCheckpoint, SetCheckpoint{"other", "n1"}); got.Code != CodeInvalid {
		t.Errorf("an unknown kind: %+v", got)
	}
	r.record("checkpoints")
}
