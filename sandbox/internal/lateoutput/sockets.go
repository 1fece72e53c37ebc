package lateoutput

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// socketKind says which tables of proc_net(5) list a kind of socket, how they mark it, and which column has its inode.
type socketKind struct {
	tables, marks           []string
	markColumn, inodeColumn int
}

var (
	tcpListeners  = socketKind{[]string{"tcp", "tcp6"}, []string{"0A"}, 3, 9}
	unixListeners = socketKind{[]string{"unix"}, []string{"00010000"}, 3, 6}
	// tcpConnections are open, being opened, or closed only for sending.
	tcpConnections = socketKind{[]string{"tcp", "tcp6"}, []string{"01", "02", "04", "05"}, 3, 9}
)

// hasSocket needs readDescriptors.
func (p process) hasSocket(kind socketKind) bool {
	if len(p.sockets) == 0 {
		return false
	}
	for _, name := range kind.tables {
		table, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", p.pid, name)) // it may have exited
		for line := range strings.Lines(string(table)) {
			row := strings.Fields(line)
			if len(row) > kind.inodeColumn && slices.Contains(kind.marks, row[kind.markColumn]) && slices.Contains(p.sockets, row[kind.inodeColumn]) {
				return true
			}
		}
	}
	return false
}
