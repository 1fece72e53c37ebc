package traces

import (
	"bytes"
	"errors"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// Network has the counters of one network namespace open.
type Network struct{ sockets, devices int }

// OpenNetwork opens that of the process or thread with this directory in /proc.
func OpenNetwork(proc string) (*Network, error) {
	sockets, errSockets := unix.Open(proc+"/net/sockstat", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	devices, errDevices := unix.Open(proc+"/net/dev", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	n := &Network{sockets, devices}
	if err := errors.Join(errSockets, errDevices); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// Close closes the files.
func (n *Network) Close() { linux.CloseAll([]int{n.sockets, n.devices}) }

// Untouched says whether no packet was ever sent in the namespace, and no socket of any kind
// is left: one may be in flight, or a process outside may have got it through a grant.
func (n *Network) Untouched() bool {
	var buf [2048]byte
	size, err := unix.Pread(n.sockets, buf[:], 0)
	if err != nil || !bytes.HasPrefix(buf[:size], []byte("sockets: used 0\n")) {
		return false
	}
	size, err = unix.Pread(n.devices, buf[:], 0)
	if err != nil || size == len(buf) {
		return false
	}
	const headings = 2
	lines := 0
	for line := range bytes.Lines(buf[:size]) {
		if lines++; lines <= headings {
			continue
		}
		_, counters, ok := bytes.Cut(line, []byte(":"))
		if !ok || len(bytes.Trim(counters, " 0\n")) > 0 {
			return false
		}
	}
	return lines > headings
}
