package lateoutput

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// idleServerTicks is the most CPU time that an idle server uses within taskLimit.
const idleServerTicks = 25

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
		if s.filters[p.pid] && !busyTrees[root] && (taken[p.parent] || p.listens(root == p.pid)) {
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
		killed[i].files = slices.DeleteFunc(slices.Clone(p.files), isLog)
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

// listeners says how the tables of proc_net(5) mark a listening socket, and which column has its inode.
var listeners = []struct {
	table, mark             string
	markColumn, inodeColumn int
}{{"tcp", "0A", 3, 9}, {"tcp6", "0A", 3, 9}, {"unix", "00010000", 3, 6}}

// listens needs readDescriptors.
func (p process) listens(alsoUnix bool) bool {
	if len(p.sockets) == 0 {
		return false
	}
	for _, l := range listeners {
		if l.table == "unix" && !alsoUnix {
			continue
		}
		table, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", p.pid, l.table)) // it may have exited
		for line := range strings.Lines(string(table)) {
			row := strings.Fields(line)
			if len(row) > l.inodeColumn && row[l.markColumn] == l.mark && slices.Contains(p.sockets, row[l.inodeColumn]) {
				return true
			}
		}
	}
	return false
}
