package sandbox

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// A network namespace is the dearest part of a sandbox: to make and to remove one
// takes the kernel a quarter of all that a short life costs. So one in which
// nothing ever happened may serve another attempt of the same owner. Others get a
// new one: what has no counter here, a flow label say, stays between his own.

const (
	// settledStarts is after how many starts for one owner in a row the next are
	// taken to be his too: sandboxes that wait with his namespaces are of no use
	// to others.
	settledStarts = 16
	// maxNetworks is what the ends of attempts run ahead of the starts of others.
	maxNetworks = 32
	// networksStay ends their wait when nobody came for so long: a node at rest
	// holds nothing.
	networksStay = time.Second
)

// networks are those that wait for another attempt of their owner.
type networks struct {
	mu    sync.Mutex // leaf
	last  string     // whom the last start was for
	run   int        // how many in a row
	owner string     // of idle
	idle  []*os.File
	stay  time.Duration // 0 = networksStay
	rest  *time.Timer   // until they are let go
}

// begin follows who starts.
func (n *networks) begin(owner string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if owner != n.last {
		n.last, n.run = owner, 0
	}
	n.run++
}

// settled returns whom the next starts will be for, or "".
func (n *networks) settled() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.run < settledStarts {
		return ""
	}
	return n.last
}

// keep takes a namespace in which nobody is any more.
func (n *networks) keep(owner string, ns *os.File) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if owner != n.owner {
		closeFiles(n.idle)
		n.owner, n.idle = owner, nil
	}
	if len(n.idle) == maxNetworks {
		ns.Close()
		return
	}
	n.idle = append(n.idle, ns)
	stay := cmp.Or(n.stay, networksStay)
	if n.rest == nil {
		n.rest = time.AfterFunc(stay, n.close)
	} else {
		n.rest.Reset(stay)
	}
}

// take returns one of the owner's, or nil.
func (n *networks) take(owner string) *os.File {
	n.mu.Lock()
	defer n.mu.Unlock()
	if owner == "" || owner != n.owner || len(n.idle) == 0 {
		return nil
	}
	last := len(n.idle) - 1
	ns := n.idle[last]
	n.idle = n.idle[:last]
	return ns
}

// close lets go of those that wait.
func (n *networks) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	closeFiles(n.idle)
	n.idle = nil
}

// leftNetwork opens the cell's network namespace before its init goes, if another
// attempt may have it.
func (c *cell) leftNetwork() *os.File {
	if c.owner == "" || c.network == NetworkNone || c.connected.Load() || c.rt.off&ctlNet != 0 || c.pidfd == nil || c.rt.networks.settled() != c.owner {
		return nil
	}
	fd, err := unix.IoctlRetInt(int(c.pidfd.Fd()), unix.PIDFD_GET_NET_NAMESPACE)
	if err == nil {
		return os.NewFile(uintptr(fd), "network")
	}
	return c.findNetwork()
}

// findNetwork is for kernels before 6.11, where a pidfd gives no namespaces: by the
// process's number.
func (c *cell) findNetwork() *os.File {
	pid := pidOf(c.pidfd)
	if pid == 0 {
		return nil // it is gone
	}
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", pid))
	if err != nil {
		return nil
	}
	if !c.alive() { // the number may be another's
		ns.Close()
		return nil
	}
	return ns
}

var errWrongNetwork = errors.New("the launcher is in a network namespace that is not its own")

// join has the launcher's next children start in a network namespace, if that is
// as good as new, and says whether it is.
func (l *launcher) join(fd int, off control) (bool, error) {
	if unix.Setns(fd, unix.CLONE_NEWNET) != nil {
		return false, nil // it was another launcher's, which died
	}
	if off&ctlFresh != 0 || untouched() {
		return true, nil
	}
	return false, l.leave()
}

func (l *launcher) leave() error {
	if err := unix.Setns(l.network, unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("%w: %w", errWrongNetwork, err)
	}
	return nil
}

// untouched says whether no packet was ever sent in this thread's network
// namespace, and no socket of any kind is left: a process outside may hold one
// that came to it through a socket in a grant.
func untouched() bool {
	var buf [4096]byte
	sockets, err := readOnce("/proc/thread-self/net/sockstat", buf[:])
	if err != nil || !bytes.HasPrefix(sockets, []byte("sockets: used 0\n")) {
		return false
	}
	devices, err := readOnce("/proc/thread-self/net/dev", buf[:])
	if err != nil || len(devices) == len(buf) {
		return false
	}
	lines := bytes.Split(bytes.TrimSpace(devices), []byte("\n"))
	if len(lines) < 3 { // two are headings
		return false
	}
	for _, l := range lines[2:] {
		_, counters, ok := bytes.Cut(l, []byte(":"))
		if !ok || len(bytes.Trim(counters, " 0")) > 0 {
			return false
		}
	}
	return true
}

func readOnce(path string, buf []byte) ([]byte, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	n, err := unix.Read(fd, buf)
	return buf[:max(n, 0)], err
}
