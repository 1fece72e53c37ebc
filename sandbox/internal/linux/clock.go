package linux

import (
	"context"
	"time"

	"golang.org/x/sys/unix"
)

// BootNanos reads CLOCK_BOOTTIME, which goes on while the machine sleeps.
func BootNanos() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		return time.Now().UnixNano() // before Linux 2.6.39
	}
	return ts.Nano()
}

// Sleep returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}
