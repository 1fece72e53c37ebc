package layout

import (
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

func TestInotifyLimits(t *testing.T) {
	for root, want := range map[[2]int]InotifyLimits{
		{-1, -1}:        {8, 8192, 8192},
		{128, 200_000}:  {8, 12_500, 50_000},
		{8192, 4 << 20}: {128, 65536, 1 << 20},
	} {
		if got := InotifyLimitsOf(root[0], root[1]); got != want {
			t.Errorf("with %v for root: got %+v, want %+v", root, got, want)
		}
	}
}

func TestTaskLimits(t *testing.T) {
	want := map[int][2]uint64{
		unix.RLIMIT_NOFILE: {4096, 65536}, unix.RLIMIT_STACK: {8 << 20, unix.RLIM_INFINITY}, unix.RLIMIT_MEMLOCK: {65536, 65536},
		unix.RLIMIT_MSGQUEUE: {0, 0}, unix.RLIMIT_SIGPENDING: {1024, 1024}, unix.RLIMIT_RTPRIO: {0, 0}, unix.RLIMIT_NICE: {0, 0},
		unix.RLIMIT_CORE: {1, 1},
	}
	for _, l := range TaskLimits() {
		own, w := linux.HardLimit(l.Resource), want[l.Resource]
		if l.Soft != min(w[0], own) || l.Hard != min(w[1], own) {
			t.Errorf("%+v, want %v within this process's %d", l, w, own)
		}
		delete(want, l.Resource)
	}
	if len(want) > 0 {
		t.Errorf("tasks inherit the node's limits for %v", want)
	}
}
