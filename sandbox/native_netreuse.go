package sandbox

import (
	"cmp"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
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
		linux.CloseFiles(n.idle)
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
	linux.CloseFiles(n.idle)
	n.idle = nil
}

// leftNetwork opens the init's network namespace before its init goes, if another
// attempt may have it.
func (c *initProcess) leftNetwork() *os.File {
	if c.owner == "" || c.network == NetworkNone || c.connected.Load() || c.rt.off&protocol.CtlNet != 0 || c.pidfd == nil || c.rt.networks.settled() != c.owner {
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
func (c *initProcess) findNetwork() *os.File {
	pid := linux.PIDOf(c.pidfd)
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
