package sandbox

import (
	"testing"
	"time"
)

func TestMeasureCountsFromItsStart(t *testing.T) {
	group := groupOfFiles(t, map[string]string{"cpu.stat": "usage_usec 5000\nthrottled_usec 1000\n"})
	s := &Sandbox{initProcess: &initProcess{group: group}, gauge: &gauge{group: group}, done: make(chan struct{})}
	since := Measure(s)
	writeTree(t, group.Dirs()[0], map[string]string{"cpu.stat": "usage_usec 8000\nthrottled_usec 3000\n", "memory.peak": "4096"})
	if u := since(); u.CPU != 3*time.Millisecond || u.Throttled != 2*time.Millisecond || u.MemoryPeakBytes != 4096 {
		t.Errorf("while it runs: %+v", u)
	}
	s.ended = true
	if u := since(); u.CPU != 0 || u.Throttled != 0 {
		t.Errorf("while it ends: %+v", u)
	}
	s.result.Usage.CPU = 9 * time.Millisecond
	close(s.done)
	if u := since(); u.CPU != 4*time.Millisecond {
		t.Errorf("after its end: %+v", u)
	}
}
