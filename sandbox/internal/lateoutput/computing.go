package lateoutput

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// One look cannot tell work from a server that polls, or that is closing its last connection. So
// processes count as computing only if they use some CPU time without a pause. That does not depend
// on the machine's load.
const (
	watchPause = 5 * time.Millisecond
	// idleLooks in a row make a pause. A loop looks idle for a moment between two of its commands.
	idleLooks = 3
	// proofTicks is enough for a process to start or to shut down. One that has been computing
	// all along gets only confirmTicks, because it may be about to overwrite a result.
	proofTicks, confirmTicks = 20, 5
	// watchLimit ends the watch of a process that waits for a disk or a CPU all the time.
	watchLimit = 2 * time.Second
)

// Work that listens, as torchrun does, pauses for its data and its peers. So a server that computes, or has
// for much of its life, is idle only once it has slept for most of serverPause, and used at most serverPauseTicks.
const (
	serverPause      = time.Second
	serverPauseTicks = 10
)

// findWork watches the processes that are about to be killed. It returns one whose work would be missed, or nil.
func (s *sorter) findWork(ctx context.Context, pids func() []int) *process {
	all := s.read(pids())
	s.sort(all)
	s.servers.find(all, s.filters)
	computing := s.findComputing(pids, false)
	if computing != nil || len(s.servers.roles) == 0 {
		return computing
	}
	computing = s.findComputing(pids, true)
	if computing == nil {
		computing = findPausedWork(s.watched(s.read(pids()), true), ticksSinceBoot())
	}
	if computing == nil {
		return nil
	}
	return s.awaitIdleServers(ctx, pids, computing)
}

// findPausedWork returns a process that may be idle only for a moment, or nil.
func findPausedWork(jobs []process, nowTicks int) *process {
	for _, p := range jobs {
		if p.hasComputedMuch(nowTicks) {
			return &p
		}
	}
	return nil
}

// findComputing returns a process that computes, or nil. It watches either the servers, or the other jobs.
func (s *sorter) findComputing(pids func() []int, servers bool) *process {
	began := time.Now()
	ticks := cpuMeter{}
	used, needed := 0, proofTicks
	for idle := 0; idle < idleLooks; time.Sleep(watchPause) {
		listed := pids()
		jobs := s.watched(s.read(listed), servers)
		if len(jobs) == 0 {
			break
		}
		for _, p := range jobs {
			if _, seen := ticks[p.pid]; !seen && p.hasBeenComputing(ticksSinceBoot()) {
				needed = confirmTicks
			}
		}
		used += ticks.add(jobs)
		i := slices.IndexFunc(jobs, func(p process) bool { return p.active })
		if i < 0 {
			// A loop that has replaced its command during this look was not idle, although nothing was seen running.
			if slices.Equal(listed, pids()) || time.Since(began) >= watchLimit {
				idle++
			}
			continue
		}
		idle = 0
		if used >= needed || time.Since(began) >= watchLimit {
			return &jobs[i]
		}
	}
	return nil
}

// awaitIdleServers returns nil if the servers fall idle or exit in time, and otherwise a process of
// theirs that computes. Meanwhile it stops the other jobs, so that those gain no time to change an output.
func (s *sorter) awaitIdleServers(ctx context.Context, pids func() []int, computing *process) *process {
	ticks := cpuMeter{}
	pause := quietSpell{since: time.Now()}
	for ; ctx.Err() == nil; time.Sleep(maxPause) {
		all := s.read(pids())
		jobs := s.watched(all, true)
		signalAll(slices.DeleteFunc(s.sort(all), func(p process) bool { return s.servers.has(p.pid) }), unix.SIGSTOP)
		i := slices.IndexFunc(jobs, func(p process) bool { return p.active })
		if i >= 0 {
			computing = &jobs[i]
		}
		pause.add(ticks.add(jobs), i >= 0)
		over, idle := pause.judge(time.Now())
		switch {
		case idle || len(jobs) == 0:
			s.servers.fellIdle = true
			s.ranOn = append(s.ranOn, *computing)
			return nil
		case over && time.Since(s.exitedAt) >= s.servers.limit:
			return computing
		case over:
			pause = quietSpell{since: time.Now()}
		}
	}
	return computing
}

// quietSpell is a time in which the servers may prove idle.
type quietSpell struct {
	since                     time.Time
	ticks, looks, activeLooks int
}

func (q *quietSpell) add(ticks int, active bool) {
	q.ticks += ticks
	q.looks++
	if active {
		q.activeLooks++
	}
}

// judge goes by the looks too, because work on a busy machine may get hardly any CPU time.
func (q *quietSpell) judge(now time.Time) (over, idle bool) {
	if q.ticks > serverPauseTicks {
		return true, false
	}
	over = now.Sub(q.since) >= serverPause
	return over, over && 2*q.activeLooks < q.looks
}

// cpuMeter has the ticks of each process, with those of its children that have exited.
type cpuMeter map[int]int

// add returns the ticks that processes have used since it last saw them.
func (m cpuMeter) add(processes []process) (used int) {
	for _, p := range processes {
		before, seen := m[p.pid]
		m[p.pid] = p.ticks + p.childTicks
		if seen {
			used += m[p.pid] - before
		}
	}
	return used
}

// watched returns the background jobs that belong to a server, or those that do not.
func (s *sorter) watched(all map[int]process, servers bool) []process {
	jobs := s.backgroundJobs(all)
	s.servers.follow(all, s.filters)
	return slices.DeleteFunc(jobs, func(p process) bool { return s.servers.has(p.pid) != servers })
}

// backgroundJobs returns the processes that are no filters, and the filters that those wait for,
// as the subshell of "(cat data | sort >tmp; mv tmp out) &" does for sort.
func (s *sorter) backgroundJobs(all map[int]process) (jobs []process) {
	s.sort(all)
	for _, p := range inOrderOfIDs(all) {
		_, hasParent := all[p.parent]
		if !s.filters[p.pid] || hasParent && !s.filters[p.parent] {
			jobs = append(jobs, p)
		}
	}
	return jobs
}
