package sandbox

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/protocol"
)

// A task is in another time namespace than the host: none of its clocks tells how
// long the machine has been up, by which two tasks could find that they share one.
func TestAttackMachineClocks(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	host, err := os.Readlink("/proc/self/ns/time")
	if err != nil {
		t.Fatal(err)
	}
	clocks := []string{"monotonic", "boottime", "uptime"}
	up := bootSeconds(unix.CLOCK_BOOTTIME)
	a := attack{
		probe: "clocks", args: []string{host, strconv.FormatInt(up, 10)},
		held:  []string{"namespace own"},
		twins: []twin{{protocol.CtlTime, []string{"namespace host"}}},
	}
	if up > 10*layout.ClockStart { // or a launcher's clocks and the machine's may show the same
		a.held = append(a.held, answers("hidden", clocks...)...)
		a.twins[0].want = append(a.twins[0].want, answers("shown", clocks...)...)
	}
	a.run(t)
}

func init() { probes["clocks"] = probeClocks }

func bootSeconds(clock int32) int64 {
	var now unix.Timespec
	_ = unix.ClockGettime(clock, &now) // both are always there
	return now.Sec
}

func probeClocks(args []string) {
	own, err := os.Readlink("/proc/self/ns/time")
	fmt.Println("namespace", map[bool]string{true: "host", false: "own"}[own == args[0] || err != nil])
	up, _ := strconv.ParseInt(args[1], 10, 64)
	b, _ := os.ReadFile("/proc/uptime")
	text, _, _ := strings.Cut(string(b), ".")
	uptime, _ := strconv.ParseInt(text, 10, 64)
	for clock, shows := range map[string]int64{
		"monotonic": bootSeconds(unix.CLOCK_MONOTONIC), "boottime": bootSeconds(unix.CLOCK_BOOTTIME), "uptime": uptime,
	} {
		// A machine that slept has a monotonic clock behind the others.
		fmt.Println(clock, map[bool]string{true: "shown", false: "hidden"}[shows > up/2])
	}
	// monotonic  -24000  0
	b, err = os.ReadFile("/proc/self/timens_offsets")
	f := strings.Fields(string(b))
	fmt.Println("offsets", map[bool]string{true: "tell", false: "hidden"}[err == nil && len(f) > 1 && f[1] != "0"])
}
