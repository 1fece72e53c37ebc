package fsm

import (
	"bytes"
	"testing"
)

func TestDiskOfAWorker(t *testing.T) {
	r := newLatestRig(t, Limits{})
	expect := func(s *State, used int64) {
		t.Helper()
		if got, want := s.PlanView(0, 0).Workers[0].Disk, (WorkerDisk{Known: true, TotalBytes: 100, UsedBytes: used}); got != want {
			t.Fatalf("%+v, want %+v", got, want)
		}
	}
	r.ok(CmdSetNodeDisk, NodeDisk{Node: "n1", TaskBytes: 100})
	ends, cancelled := r.submit(Shape{CPUMillis: 1, DiskBytes: 30}), r.submit(Shape{CPUMillis: 1, DiskBytes: 50})
	r.assign(ends, 1, "n1")
	r.assign(cancelled, 1, "n1")
	expect(r.s, 80)

	var saved bytes.Buffer
	snap, restored := r.s.Snapshot(), New(Limits{})
	defer snap.Release()
	if _, err := snap.WriteTo(&saved); err != nil {
		t.Fatal(err)
	}
	if err := restored.Restore(&saved); err != nil {
		t.Fatal(err)
	}
	expect(restored, 80)

	r.report(ends, 1, "n1", AttemptResult{Reason: EndExit})
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{cancelled}})
	r.report(cancelled, 1, "n1", AttemptResult{Reason: EndCancelled})
	expect(r.s, 0)

	r.ok(CmdRemoveNode, RemoveNode{Node: "n1"})
	if got := r.do(CmdSetNodeDisk, NodeDisk{Node: "n1"}); got.Code != CodeForbidden {
		t.Errorf("a removed node's report: %+v", got)
	}
	r.node("n2", func(n *Node) { n.FeatureLevel = FeatureLevel })
	r.ok(CmdSetNodeDisk, NodeDisk{Node: "n2"})
	if rows := NodeDisks.List(r.s, ""); len(rows) != 1 {
		t.Errorf("the removed node's row stays: %+v", rows)
	}
}
