package launcher

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
)

// ownClock makes a time namespace for the sandboxes: in there the monotonic and
// the boot clock began with the launcher, so that they do not show how long the
// machine has been up and which tasks share one. Who looks for it still finds it:
// the kernel gives the difference away in /proc/<pid>/timens_offsets, which
// nothing can cover for processes that are yet to come. The launcher stays where
// it is: its deadlines are of the machine's clock.
func ownClock() error {
	if err := unix.Unshare(unix.CLONE_NEWTIME); err != nil {
		return fmt.Errorf("make a time namespace: %w", err)
	}
	var text string
	for name, clock := range map[string]int32{"monotonic": unix.CLOCK_MONOTONIC, "boottime": unix.CLOCK_BOOTTIME} {
		var now unix.Timespec
		if err := unix.ClockGettime(clock, &now); err != nil {
			return fmt.Errorf("read the %s clock: %w", name, err)
		}
		text += fmt.Sprintf("%s %d 0\n", name, layout.ClockStart-now.Sec)
	}
	if err := os.WriteFile("/proc/self/timens_offsets", []byte(text), 0); err != nil {
		return fmt.Errorf("set the clocks of the time namespace: %w", err)
	}
	return nil
}
