package guest

import (
	"fmt"
	"math/bits"
	"os"
	"strings"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// findObstacle serves agent.OpObstacle.
func findObstacle() string {
	devices, _ := netlink.LinkList() // what was listed is used
	for _, device := range devices {
		if name := device.Attrs().Name; name != "lo" && name != "eth0" {
			return "the network device " + name
		}
	}
	const nested = "a network namespace of its own, as containers have"
	own, _ := os.Readlink("/proc/self/ns/net") // root may have hidden /proc, and then nothing is found
	for _, pid := range allProcesses() {
		if ns, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)); err == nil && ns != own {
			return nested
		}
	}
	if mounts, _ := os.ReadFile("/proc/self/mountinfo"); strings.Contains(string(mounts), " - nsfs ") {
		return nested // it needs no process
	}
	if hasRules(unix.AF_INET, unix.SOL_IP) || hasRules(unix.AF_INET6, unix.SOL_IPV6) {
		return "iptables rules"
	}
	return ""
}

// tableInfo is struct ipt_getinfo, and ip6t_getinfo.
type tableInfo struct {
	name               [32]byte
	hooks              uint32 // a bit for each built-in chain
	entries, underflow [5]uint32
	count, size        uint32
}

// hasRules reports whether a table has more than the policy of each chain, and its last entry.
func hasRules(family int, level uintptr) bool {
	const getInfo = 64 // IPT_SO_GET_INFO
	socket, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return false // iptables needs the same socket
	}
	defer unix.Close(socket)
	for _, table := range []string{"filter", "nat", "mangle", "raw"} {
		var info tableInfo
		copy(info.name[:], table)
		size := uint32(unsafe.Sizeof(info))
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(socket), level, getInfo, uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
		if errno == 0 && int(info.count) > bits.OnesCount32(info.hooks)+1 {
			return true
		}
	}
	return false
}
