package sysfiles

import (
	"fmt"
	"strings"
	"testing"
)

func largeHost(allowed func(int) bool) CPUs {
	var info strings.Builder
	for cpu := range 128 {
		fmt.Fprintf(&info, "processor\t: %d\nflags\t\t: avx2\n\n", cpu)
	}
	return cpusOf(info.String(), allowed)
}

func all(int) bool { return true }

func TestOnlineCPUsFollowTheLimit(t *testing.T) {
	for _, c := range []struct {
		millis  int64
		allowed func(int) bool
		online  string
		count   int
	}{
		{500, all, "0-1\n", 2},
		{4001, all, "0-4\n", 5},
		{500_000, all, "0-127\n", 128},
		{4000, func(cpu int) bool { return cpu == 3 || cpu >= 64 }, "3,64-66\n", 4},
		{4000, func(int) bool { return false }, "0-3\n", 4},
	} {
		files := largeHost(c.allowed).Show(c.millis)
		if count := strings.Count(files[CPUInfo], "avx2\n\n"); files[Online] != c.online || count != c.count {
			t.Errorf("%d millis: %q and %d paragraphs, want %q and %d", c.millis, files[Online], count, c.online, c.count)
		}
	}
}

func TestTopologyHasEveryCPU(t *testing.T) {
	files := largeHost(all).Topology()
	for name, want := range map[string]string{
		"possible":                       "0-127\n",
		"cpu33/topology/thread_siblings": "00000000,00000000,00000002,00000000\n",
		"cpu127/topology/core_siblings":  "ffffffff,ffffffff,ffffffff,ffffffff\n",
	} {
		if files[name] != want {
			t.Errorf("%s has %q, want %q", name, files[name], want)
		}
	}
}
