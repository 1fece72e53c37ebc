package guest

import (
	"encoding/binary"
	"encoding/hex"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// gVisor restores each connection in TIME-WAIT for another whole minute, and then chooses sequence
// numbers with a new secret. It drops a SYN that looks old to such a connection with the same ports.
// In a sandbox that never runs for a minute at a time, these connections collect on all ports.

const (
	// rescuePause is shorter than the second after which a SYN is first repeated.
	rescuePause = 500 * time.Millisecond
	rescueLooks = int32(70 * time.Second / rescuePause)
	// maxRescued bounds the connections, and the listeners, of one look.
	maxRescued = 64
)

// rescueConnections frees the connections over loopback that hang in the minute after a restore.
// It counts looks, because the clock jumps at a restore.
func (m *Machine) rescueConnections() {
	if running := m.rescueLooks.Swap(rescueLooks) > 0; running {
		return
	}
	for {
		time.Sleep(rescuePause)
		if busy, _ := m.state(); busy {
			endTimeWaits()
		}
		if m.rescueLooks.Add(-1) == 0 {
			return
		}
	}
}

// endTimeWaits sends SYNs from the port of each connection that hangs. Of two sequence numbers half
// their range apart, one looks new, and ends the TIME-WAIT. The connection's own next SYN then succeeds.
// gVisor does not show where it leads, so they go to every listener. No program sees them.
func endTimeWaits() {
	v4, _ := os.ReadFile("/proc/net/tcp")  // root may have hidden /proc
	v6, _ := os.ReadFile("/proc/net/tcp6") // likewise
	connecting, listening := findSockets(string(v4) + string(v6))
	for _, from := range connecting[:min(len(connecting), maxRescued)] {
		sendSYNs(from, listening[:min(len(listening), maxRescued)])
	}
}

// findSockets reads the format of /proc/net/tcp.
func findSockets(table string) (connectingOnLoopback []netip.AddrPort, listening []uint16) {
	const synSent, listen = "02", "0A"
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 4 {
			continue
		}
		local, state := parseSocketAddress(fields[1]), fields[3]
		if state == synSent && local.Addr().IsLoopback() {
			connectingOnLoopback = append(connectingOnLoopback, local)
		}
		if state == listen && !slices.Contains(listening, local.Port()) {
			listening = append(listening, local.Port())
		}
	}
	return connectingOnLoopback, listening
}

// parseSocketAddress returns the zero value for a table's heading.
func parseSocketAddress(text string) netip.AddrPort {
	hexAddress, hexPort, _ := strings.Cut(text, ":")
	address, _ := hex.DecodeString(hexAddress)
	for word := range slices.Chunk(address, 4) {
		slices.Reverse(word) // each is little-endian
	}
	addr, _ := netip.AddrFromSlice(address)
	port, _ := strconv.ParseUint(hexPort, 16, 16)
	return netip.AddrPortFrom(addr.Unmap(), uint16(port))
}

// sendSYNs leaves out the checksum, which loopback does not verify.
func sendSYNs(from netip.AddrPort, ports []uint16) {
	const headerWords, flagSYN = 5, 2
	family := unix.AF_INET6
	var to unix.Sockaddr = &unix.SockaddrInet6{Addr: from.Addr().As16()}
	if from.Addr().Is4() {
		family = unix.AF_INET
		to = &unix.SockaddrInet4{Addr: from.Addr().As4()}
	}
	socket, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_TCP)
	if err != nil {
		return // the next look tries again
	}
	defer unix.Close(socket)
	segment := [4 * headerWords]byte{12: headerWords << 4, 13: flagSYN}
	binary.BigEndian.PutUint16(segment[0:], from.Port())
	for _, port := range ports {
		binary.BigEndian.PutUint16(segment[2:], port)
		for _, sequence := range []uint32{0, 1 << 31} {
			binary.BigEndian.PutUint32(segment[4:], sequence)
			_ = unix.Sendto(socket, segment[:], 0, to) // likewise
		}
	}
}
