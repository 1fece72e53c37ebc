package fsm

import "testing"

func TestBurstingWorkspaceIsChargedItsLimits(t *testing.T) {
	shape := Shape{CPUMillis: 500, MemoryBytes: 512 << 20}.Bursting()
	if shape.CPUMillis != 0 || shape.MemoryBytes != workspaceMemoryBytes {
		t.Errorf("it reserves %+v", shape)
	}
	if n := (Quota{MemoryBytes: 1 << 30}).Headroom(NamespaceUsage{}, &shape); n != 2 {
		t.Errorf("%d fit into a quota of two", n)
	}
}
