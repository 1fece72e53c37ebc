package launcher

import (
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/traces"
)

var errWrongNetwork = errors.New("the launcher is in a network namespace that is not its own")

// join has the launcher's next children start in a network namespace, if that is
// as good as new, and says whether it is.
func (l *launcher) join(fd int, off protocol.Control) (bool, error) {
	if unix.Setns(fd, unix.CLONE_NEWNET) != nil {
		return false, nil // it was another launcher's, which died
	}
	if off&protocol.CtlFresh != 0 || untouched() {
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

// untouched says whether nothing has happened in this thread's network namespace.
func untouched() bool {
	network, err := traces.OpenNetwork("/proc/thread-self")
	if err != nil {
		return false
	}
	defer network.Close()
	return network.Untouched()
}

func (s *script) loopback() {
	ifreq := make([]byte, 40) // struct ifreq: name, then flags
	copy(ifreq, "lo")
	binary.NativeEndian.PutUint16(ifreq[16:], unix.IFF_UP|unix.IFF_RUNNING)
	s.do("open a socket for lo", unix.SYS_SOCKET, unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0).Into(rSock)
	s.do("bring lo up", unix.SYS_IOCTL, rSock, unix.SIOCSIFFLAGS, s.Bytes(ifreq))
}

// stamps keeps packets out of sockets' queues of errors, which are charged to
// nobody. A packet's sender can ask for its time stamp in a way that no filter sees.
// The file is the network namespace's own; before Linux 6.18 it may be the machine's
// alone, and is not in sight here.
func (s *script) stamps() {
	s.group = protocol.CtlNet | protocol.CtlStamps
	s.do("open tstamp_allow_data", unix.SYS_OPENAT, unix.AT_FDCWD, "/proc/sys/net/core/tstamp_allow_data", unix.O_WRONLY|unix.O_CLOEXEC, 0).Maybe().Into(rFile)
	s.do("want time stamps without packets", unix.SYS_WRITE, rFile, "0", 1).Maybe()
	s.group = 0
}

// lowPorts lets servers listen on port 80 without a capability, as Docker does.
func (s *script) lowPorts() {
	s.group = protocol.CtlNet
	s.procFile("sys/net/ipv4/ip_unprivileged_port_start", "0")
	s.group = 0
}
