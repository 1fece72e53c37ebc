package fsm

import "testing"

func TestGuestKernelIsReservedButNotCharged(t *testing.T) {
	r := newLatestRig(t, Limits{})
	shape := Shape{CPUMillis: 1, MemoryBytes: 2 << 30, GuestKernel: true} // two would fit without it
	first, second := r.submit(shape), r.submit(shape)
	if !r.assign(first, 1, "n1") || r.assign(second, 1, "n1") {
		t.Fatal("a node of 4 GiB must take one of them")
	}
	if n, _ := r.s.Node("n1"); n.UsedMemoryBytes != 2400<<20 {
		t.Errorf("%d MiB are in use", n.UsedMemoryBytes>>20)
	}
	if _, charged := shape.Charged(); charged != 2<<30 {
		t.Errorf("a quota is charged %d MiB", charged>>20)
	}
	r.report(first, 1, "n1", AttemptResult{Reason: EndExit})
	if n, _ := r.s.Node("n1"); n.UsedMemoryBytes != 0 {
		t.Errorf("%d bytes stay in use", n.UsedMemoryBytes)
	}
	if workspace := shape.Bursting(); workspace.ReservedBytes() != workspaceMemoryBytes {
		t.Errorf("a workspace reserves %d bytes", workspace.ReservedBytes())
	}
}
