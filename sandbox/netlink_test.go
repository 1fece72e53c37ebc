package sandbox

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/broker"
)

func probeRouteSockets([]string) {
	for range 4 * broker.MinNetlinkSockets { // closed ones do not count
		addrs, err := net.InterfaceAddrs()
		if err != nil || addrs[0].String() != "127.0.0.1/8" {
			fmt.Println("addresses", addrs, err)
		}
	}
	tell("change", netlink.LinkSetDown(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}))
	const asked = 100_000
	for _, family := range []int{unix.AF_INET, unix.AF_NETLINK} {
		fd, _ := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		for _, option := range []int{unix.SO_RCVBUF, unix.SO_SNDBUF} {
			err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, asked)
			size, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, option)
			tell(fmt.Sprint(size/2), err)
		}
		unix.Close(fd)
	}
	tell("closed", unix.SetsockoptInt(999, unix.SOL_SOCKET, unix.SO_RCVBUF, asked))
	for open := range 1000 {
		if _, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE); err != nil {
			tell(fmt.Sprint(open), err)
			unix.Exit(1)
		}
	}
}

// guards P7
func TestInterfacesAreListedWithinBounds(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	inParallel(t)
	inAllModes(t, func(t *testing.T, r *Runtime) {
		o := probe(t, r, Spec{Limits: Limits{MemoryBytes: 96 << 20}}, "routes")
		const want = "change EPERM\n100000 ok\n100000 ok\n32768 ok\n4096 ok\nclosed EBADF\n24 ENOBUFS\n"
		if o.stdout != want || !strings.Contains(o.Message, "24 netlink sockets") {
			t.Errorf("want %q, and the limit's name: %s", want, o)
		}
	})
}

func TestInterfacesLeaveLookupsWorking(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	wantExit(t, runSpec(t, testRuntime(t, 0), shell("getent ahostsv4 localhost")), 0)
}
