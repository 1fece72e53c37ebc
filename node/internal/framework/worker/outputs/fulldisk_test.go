package outputs

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

func TestSummarySaysWhyOutputWasDropped(t *testing.T) {
	for _, c := range []struct {
		cfg   Config
		limit int64
		want  string
	}{
		{Config{Space: func(int64) error { return syscall.ENOSPC }}, 0, "the node's disk is full"},
		{Config{MaxBytes: 2048}, 0, "this node keeps at most 1 KiB of an attempt's stdout on its disk (output_bytes)"},
		{Config{}, 10, ""},
	} {
		o := create(t, open(t, c.cfg), 1, c.limit)
		put(t, o.Stdout(), strings.Repeat("x", 1500))
		if sum := o.Finish(); !sum.Truncated || sum.StdoutWhole || sum.Problem != c.want || sum.DiskFailed != (c.cfg.Space != nil) || sum.CrowdedOut {
			t.Errorf("truncated %t for %q, stdout whole %t, want %q", sum.Truncated, sum.Problem, sum.StdoutWhole, c.want)
		}
	}
}

func TestDiskThatWasFullForAMomentIsRemembered(t *testing.T) {
	var full atomic.Bool
	space := func(int64) error {
		if full.Load() {
			return syscall.ENOSPC
		}
		return nil
	}
	o := create(t, open(t, Config{Space: space}), 1, 0)
	for _, isFull := range []bool{false, true, false} {
		full.Store(isFull)
		put(t, o.Stdout(), "line\n")
		o.(*recorder).flushNow()
	}
	if sum := o.Finish(); !sum.DiskFailed || sum.StdoutBytes != 5 {
		t.Errorf("%+v", sum)
	}
}
