package lateoutput

import (
	"slices"
	"time"
)

const (
	// idleServerTicks is the most CPU time that an idle server uses within taskLimit.
	idleServerTicks = 25
	// serverLimit is how long a server has to fall idle, and then the readers of its log to finish.
	serverLimit = 10 * time.Second
)

// role is the part that a process has in a server.
type role int

const (
	noRole    role = iota
	listener       // it has the socket
	relative       // it is in the process tree of a listener
	logReader      // it reads a listener's log, as in "server | tee log &", or another reader's output
)

// servers are the processes that belong to a server, and are no filters.
type servers struct {
	limit       time.Duration
	roles       map[int]role
	logPipes    map[string]bool
	readersLogs []string  // the files that are the standard output or error of a logReader
	fellIdle    bool      // they were computing at first
	killedAt    time.Time // or zero
}

func newServers() servers {
	return servers{limit: serverLimit, roles: map[int]role{}, logPipes: map[string]bool{}}
}

func (s *servers) has(pid int) bool { return s.roles[pid] != noRole }

// find reads the tables of sockets, which is too slow for every look.
func (s *servers) find(all map[int]process, filters map[int]bool) {
	for _, p := range all {
		if filters[p.pid] || !p.isServer(all) {
			continue
		}
		s.roles[p.pid] = listener
		if root := rootOf(p, all); !s.has(root) {
			s.roles[root] = relative
		}
		for _, pipe := range p.streamPipes {
			s.logPipes[pipe] = true
		}
	}
	s.follow(all, filters)
}

// follow adds the descendants of the known processes, and the readers of their logs.
func (s *servers) follow(all map[int]process, filters map[int]bool) {
	isLog := func(pipe string) bool { return s.logPipes[pipe] }
	for _, p := range oldestFirst(all) {
		switch {
		case filters[p.pid] || s.roles[p.pid] == listener:
		case s.roles[p.pid] == logReader || s.roles[p.parent] == logReader || slices.ContainsFunc(p.reads, isLog):
			s.addLogReader(p)
		case s.has(p.parent):
			s.roles[p.pid] = relative
		}
	}
}

func (s *servers) addLogReader(p process) {
	s.roles[p.pid] = logReader
	for _, pipe := range p.streamPipes {
		s.logPipes[pipe] = true
	}
	for _, file := range p.streams {
		if !slices.Contains(s.readersLogs, file) {
			s.readersLogs = append(s.readersLogs, file)
		}
	}
}

// spareLogReaders takes them out of the processes to kill, until their time is up. A reader that was
// killed with its server would lose the end of the log, or all of it if it compresses.
func (s *servers) spareLogReaders(toKill []process) []process {
	if s.killedAt.IsZero() {
		s.killedAt = time.Now()
	}
	if time.Since(s.killedAt) >= s.limit {
		return toKill
	}
	return slices.DeleteFunc(toKill, func(p process) bool { return s.roles[p.pid] == logReader })
}

// isServer reports whether a process listens. A child's Unix socket does not count, because it
// usually serves only its parent, as that of a Manager of Python's multiprocessing does.
func (p process) isServer(all map[int]process) bool {
	return p.hasSocket(tcpListeners) || rootOf(p, all) == p.pid && p.hasSocket(unixListeners)
}

// idleServers returns the filters that are servers with a pipe as their input, as in
// "echo $password | server &", and their descendants. It looks once in every taskLimit.
//
// A filter may have a server of its own, such as a Manager of Python's multiprocessing. So a server
// stays while any process of its tree is busy, and so does a child that listens only on a Unix socket.
func (s *sorter) idleServers(all map[int]process) (servers []process) {
	for pid, p := range all {
		if _, seen := s.firstTicks[pid]; !seen {
			s.firstTicks[pid] = p.ticks + p.childTicks
		}
	}
	if time.Since(s.watchedSince) < taskLimit {
		return nil
	}
	busyTrees := map[int]bool{}
	for pid, p := range all {
		if p.ticks+p.childTicks-s.firstTicks[pid] > idleServerTicks {
			busyTrees[rootOf(p, all)] = true
		}
	}
	taken := map[int]bool{}
	for _, p := range inOrderOfIDs(all) {
		root := rootOf(p, all)
		if s.filters[p.pid] && !busyTrees[root] && (taken[p.parent] || p.isServer(all)) {
			taken[p.pid] = true
			servers = append(servers, p)
		}
	}
	clear(s.firstTicks)
	s.watchedSince = time.Now()
	return servers
}

// withoutServerLogs takes the logs of servers out of the files of all killed processes. A server never
// finishes, so its log lacks no work. Its parents and children have only inherited that file.
func withoutServerLogs(killed []process) []process {
	var logs []string
	for _, p := range killed {
		logs = append(logs, p.logs...)
	}
	isLog := func(file string) bool { return slices.Contains(logs, file) }
	killed = slices.Clone(killed)
	for i, p := range killed {
		if !p.readsLog {
			killed[i].files = slices.DeleteFunc(slices.Clone(p.files), isLog)
		}
	}
	return killed
}

// rootOf returns the ID of the topmost ancestor of a process among all, or its own.
func rootOf(p process, all map[int]process) int {
	for range len(all) { // reused IDs could form a cycle
		parent, found := all[p.parent]
		if !found {
			break
		}
		p = parent
	}
	return p.pid
}
