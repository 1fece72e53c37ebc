package lateoutput

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// tick is the unit of the times in /proc.
	tick = 10 * time.Millisecond
	// A process is computing if it has used more CPU time than an interpreter needs to start, and
	// at least one part in computingShare of its lifetime.
	computingTicks = 10
	computingShare = 4
)

// helperCandidates returns the processes that are no filters. A subshell that a signal has just woken
// looks like a filter that is starting, so it waits up to settleTime to tell them apart.
func (s *sorter) helperCandidates(pids func() []int) []process {
	for {
		all := s.read(pids())
		others := s.sort(all)
		for _, p := range others {
			delete(all, p.pid)
		}
		undecided := false
		for _, p := range all {
			undecided = undecided || p.handlesStop && !s.filters[p.pid]
		}
		if !undecided || time.Since(s.exitedAt) >= settleTime {
			return others
		}
		time.Sleep(tick / 2)
	}
}

// findHelper returns a process that may be shutting down, as after "kill $helper" without "wait".
// The kernel shows only that a process has a handler, and not whether the signal has come. So there
// is no helper beside a process that is computing, which is more likely to overwrite a result.
func findHelper(others []process, nowTicks int) (helper process, found bool) {
	isComputing := func(p process) bool { return p.hasBeenComputing(nowTicks) }
	i := slices.IndexFunc(others, func(p process) bool { return p.handlesStop })
	if i < 0 || slices.ContainsFunc(others, isComputing) {
		return process{}, false
	}
	return others[i], true
}

func (p process) hasBeenComputing(nowTicks int) bool {
	return p.active && p.hasComputedMuch(nowTicks)
}

func (p process) hasComputedMuch(nowTicks int) bool {
	return p.ticks >= computingTicks && p.ticks*computingShare >= nowTicks-p.startedAt
}

func ticksSinceBoot() int {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // every supported kernel has this clock
	return int(time.Duration(now.Nano()) / tick)
}
