package mounttable

import (
	"strings"

	"holdfast/sandbox/cgroup"
)

// Entry is what a line of a mountinfo file says, whether or not another mount covers it.
type Entry struct {
	ID, ParentID string
	Root         string // the directory of the file system that it shows
	Point, Type  string
}

// Entries lists the mounts in a mountinfo file, in its order. Unlike Read, it cannot fail: one
// mount with unusual options must not keep a node from starting.
func Entries(mountinfo []byte) (entries []Entry) {
	for line := range strings.Lines(string(mountinfo)) {
		left, right, _ := strings.Cut(line, " - ")
		fields := strings.Fields(left)
		if len(fields) < 5 {
			continue
		}
		kind, _, _ := strings.Cut(right, " ")
		entries = append(entries, Entry{ID: fields[0], ParentID: fields[1], Root: cgroup.Unescape(fields[3]), Point: cgroup.Unescape(fields[4]), Type: kind})
	}
	return entries
}
