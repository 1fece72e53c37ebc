package seccomp

import (
	"slices"

	"golang.org/x/sys/unix"
)

// The options of UDP, which x/sys lacks.
const (
	udpCork    = 1
	udpSegment = 103
	udpGRO     = 104
)

// options are those that a task may set on its sockets: numbers and flags that
// programs set. Of the others many have the kernel keep something for the socket
// that is charged to nobody: keys of TCP (MD5, AO, fast open), memberships of
// groups with their sources, headers to send along, filters, queues of errors. One
// task could have the machine run out of memory by each. For the code of a socket's
// filters there is one small store besides: once that is full, no further sandbox
// gets its own filter. A list of what is bad would be older than the next kernel.
var options = []struct {
	level  uint64
	common []uint64
}{
	{unix.SOL_SOCKET, []uint64{
		unix.SO_REUSEADDR, unix.SO_DONTROUTE, unix.SO_BROADCAST, unix.SO_SNDBUF, unix.SO_RCVBUF, unix.SO_KEEPALIVE, unix.SO_OOBINLINE,
		unix.SO_NO_CHECK, unix.SO_PRIORITY, unix.SO_LINGER, unix.SO_BSDCOMPAT, unix.SO_REUSEPORT, unix.SO_PASSCRED, unix.SO_RCVLOWAT,
		unix.SO_RCVTIMEO, unix.SO_SNDTIMEO, unix.SO_BINDTODEVICE, unix.SO_TIMESTAMP, unix.SO_TIMESTAMPNS, unix.SO_RXQ_OVFL,
		unix.SO_PEEK_OFF, unix.SO_BUSY_POLL, unix.SO_MAX_PACING_RATE, unix.SO_INCOMING_CPU, unix.SO_PASSPIDFD,
	}},
	{unix.SOL_TCP, []uint64{
		unix.TCP_NODELAY, unix.TCP_MAXSEG, unix.TCP_CORK, unix.TCP_KEEPIDLE, unix.TCP_KEEPINTVL, unix.TCP_KEEPCNT, unix.TCP_SYNCNT,
		unix.TCP_LINGER2, unix.TCP_DEFER_ACCEPT, unix.TCP_WINDOW_CLAMP, unix.TCP_QUICKACK, unix.TCP_CONGESTION,
		unix.TCP_THIN_LINEAR_TIMEOUTS, unix.TCP_THIN_DUPACK, unix.TCP_USER_TIMEOUT, unix.TCP_FASTOPEN, unix.TCP_NOTSENT_LOWAT,
		unix.TCP_FASTOPEN_CONNECT, unix.TCP_INQ,
	}},
	{unix.SOL_IPV6, []uint64{
		unix.IPV6_UNICAST_HOPS, unix.IPV6_MULTICAST_IF, unix.IPV6_MULTICAST_HOPS, unix.IPV6_MULTICAST_LOOP, unix.IPV6_MTU_DISCOVER,
		unix.IPV6_MTU, unix.IPV6_V6ONLY, unix.IPV6_MULTICAST_ALL, unix.IPV6_RECVPKTINFO, unix.IPV6_RECVHOPLIMIT, unix.IPV6_DONTFRAG,
		unix.IPV6_RECVTCLASS, unix.IPV6_TCLASS,
	}},
	{unix.SOL_IP, []uint64{
		unix.IP_TOS, unix.IP_TTL, unix.IP_PKTINFO, unix.IP_MTU_DISCOVER, unix.IP_RECVTTL, unix.IP_RECVTOS, unix.IP_FREEBIND,
		unix.IP_BIND_ADDRESS_NO_PORT, unix.IP_MULTICAST_IF, unix.IP_MULTICAST_TTL, unix.IP_MULTICAST_LOOP, unix.IP_MULTICAST_ALL,
		unix.IP_LOCAL_PORT_RANGE,
	}},
	{unix.SOL_UDP, []uint64{udpCork, udpSegment, udpGRO}},
}

// setOptions allows the common options. The error is that of a kernel without the
// others, which programs are used to.
func setOptions() Rule {
	r := Rule{Default: Errno(unix.ENOPROTOOPT), Checks: []Check{
		// glibc's resolver gives up without a queue of errors, which it never reads. Pretend that it has one.
		when(Errno(0), is(1, low, unix.SOL_IP), is(2, low, unix.IP_RECVERR)),
	}}
	for _, o := range options {
		for _, c := range among(2, o.common) {
			r.Checks = append(r.Checks, when(RetAllow, is(1, low, o.level), c))
		}
	}
	return r
}

// among returns conditions of which one holds if an argument, as a 32-bit number, is
// in the list: one for as many neighbours as a mask can take together.
func among(arg int, list []uint64) (conds []Cond) {
	list = slices.Sorted(slices.Values(list))
	for len(list) > 0 {
		n := 1
		for 2*n <= len(list) && list[0]%uint64(2*n) == 0 && list[2*n-1] == list[0]+uint64(2*n-1) {
			n *= 2
		}
		conds = append(conds, is(arg, low&^uint64(n-1), list[0]))
		list = list[n:]
	}
	return conds
}
