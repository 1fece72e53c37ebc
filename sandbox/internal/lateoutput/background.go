package lateoutput

import (
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// busyTicks is the CPU time from which an active process has been computing, and not just starting.
	busyTicks = 2
	// settleTime is how long a process that is just starting or waking has to finish, idle or get busy.
	settleTime = 300 * time.Millisecond
)

// sorter kills the processes that a command has left, except for its filters.
type sorter struct {
	remains Remains
	filters map[int]bool    // a filter stays one when it has closed its input
	killed  map[int]process // their readers may still have been starting
	ranOn   []process       // those that were given time, although they may be no filters
	servers servers         // only with Remains.FailIfBusy

	exitedAt time.Time

	// These are for idleServers.
	watchedSince time.Time
	firstTicks   map[int]int // of each process when it was first seen since then
}

func newSorter(r Remains) *sorter {
	now := time.Now()
	return &sorter{
		remains: r, filters: map[int]bool{}, killed: map[int]process{}, servers: newServers(),
		exitedAt: now, watchedSince: now, firstTicks: map[int]int{},
	}
}

func (s *sorter) wasKilled(pid int) bool {
	_, killed := s.killed[pid]
	return killed
}

// read leaves out the processes that have exited or been killed.
func (s *sorter) read(pids []int) map[int]process {
	all := map[int]process{}
	for _, pid := range pids {
		p, alive := readProcess(pid)
		if alive && !s.wasKilled(pid) {
			p.readDescriptors(s.remains.Stdin)
			p.readThreads()
			all[pid] = p
		}
	}
	return all
}

// killOthers reports whether it has spared a process.
func (s *sorter) killOthers(pids []int) (spared bool) {
	all := s.read(pids)
	others := s.sort(all)
	settled := time.Since(s.exitedAt) >= settleTime
	if !settled && isUndecided(others, ticksSinceBoot()) {
		return true
	}
	s.servers.follow(all, s.filters)
	others = s.servers.spareLogReaders(others)
	others = append(others, s.idleServers(all)...)
	// No process may react to the death of another, as sort would to the end of its input.
	signalAll(others, unix.SIGSTOP)
	for _, p := range others {
		s.killed[p.pid] = s.examine(p, all)
	}
	signalAll(others, unix.SIGKILL)
	if settled {
		s.noteFilters(all)
	}
	return len(others) < len(all)
}

func signalAll(processes []process, signal unix.Signal) {
	for _, p := range processes {
		_ = unix.Kill(p.pid, signal) // it may have exited since
	}
}

// examine adds what judgeKilled needs to know of a process that is about to be killed.
func (s *sorter) examine(p process, all map[int]process) process {
	if len(p.streams) > 0 && p.isServer(all) {
		p.logs = p.streams
	}
	if s.servers.has(p.pid) {
		p.logs = slices.Concat(p.logs, s.servers.readersLogs)
	}
	p.readsLog = s.servers.roles[p.pid] == logReader
	if s.remains.FailIfBusy && !s.servers.has(p.pid) && !s.filters[p.pid] {
		p.awaited = s.remains.awaitedOutput(p, all)
	}
	return p
}

// isUndecided reports whether some processes are active, but none has computed for long and for much of
// its life, with its ancestors and their children. It is then too early to tell work that would be missed
// from "sleep 100 &", or from a process that the exit has woken, as it does Python's resource tracker.
func isUndecided(others []process, nowTicks int) (undecided bool) {
	ticks := map[int]int{}
	for _, p := range others { // a parent comes first
		ticks[p.pid] = ticks[p.parent] + p.ticks + p.childTicks
		if p.active && ticks[p.pid] >= busyTicks && ticks[p.pid]*computingShare >= nowTicks-p.startedAt {
			return false
		}
		undecided = undecided || p.active
	}
	return undecided
}

// sort records the filters, and returns the processes that are certainly none.
func (s *sorter) sort(all map[int]process) (others []process) {
	writers := map[string][]process{}
	for _, p := range slices.AppendSeq(slices.Collect(maps.Values(all)), maps.Values(s.killed)) {
		for _, pipe := range p.writes {
			writers[pipe] = append(writers[pipe], p)
		}
	}
	ordered := oldestFirst(all)
	for _, p := range ordered {
		fedByCommand := func(pipe string) bool {
			return !slices.ContainsFunc(writers[pipe], func(w process) bool { return s.isSource(w, p, all) })
		}
		_, hasParent := all[p.parent]
		// A shell forks a filter before it connects its input.
		mayBeStarting := p.active && p.mayBeFork && p.ticks == 0 && !hasParent
		switch {
		case p.name == "sleep" && !hasParent: // it has only inherited its input, and nothing follows it
			delete(s.filters, p.pid)
			others = append(others, p)
		case s.filters[p.pid] || s.filters[p.parent] || slices.ContainsFunc(p.reads, fedByCommand):
			s.filters[p.pid] = true
		case !mayBeStarting:
			others = append(others, p)
		}
	}
	before := len(s.filters)
	for _, p := range others {
		if s.awaitsFIFOReader(p, ordered) {
			s.filters[p.pid] = true
		}
	}
	if len(s.filters) > before {
		return s.sort(all) // their parents and the readers of their output may be filters too
	}
	return others
}

// oldestFirst puts a parent before its children, and in a pipeline a writer before its reader.
func oldestFirst(all map[int]process) []process {
	return slices.SortedFunc(maps.Values(all), func(a, b process) int {
		if a.olderThan(b) {
			return -1
		}
		return 1
	})
}

// awaitsFIFOReader reports whether a process only waits for filters, of which one reads a named pipe.
// The subshell of "(sort <fifo >tmp; mv tmp out) &" does. An anonymous pipe does not count, because
// any background loop can have a pipeline whose first command has exited.
func (s *sorter) awaitsFIFOReader(p process, all []process) (awaits bool) {
	if p.active {
		return false
	}
	isNamed := func(pipe string) bool { return !isAnonymousPipe(pipe) }
	for _, child := range all {
		if child.parent != p.pid || !p.olderThan(child) { // reused IDs could form a cycle
			continue
		}
		if !s.filters[child.pid] {
			return false
		}
		awaits = awaits || slices.ContainsFunc(child.reads, isNamed) || s.awaitsFIFOReader(child, all)
	}
	return awaits
}

// isSource reports whether a pipe's writer makes its reader part of a background job, as in
// "solver | sort &". One that came later has only inherited the command's end of the pipe, as the
// server in "exec > >(tee log); server &".
func (s *sorter) isSource(writer, reader process, all map[int]process) bool {
	if s.filters[writer.pid] {
		return false
	}
	if writer.olderThan(reader) {
		return true
	}
	for range len(all) { // reused IDs could form a cycle
		if writer.pid == reader.pid {
			return true
		}
		writer = all[writer.parent]
	}
	return false
}
