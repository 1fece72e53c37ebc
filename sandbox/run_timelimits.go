package sandbox

import (
	"context"
	"errors"
	"sync"
	"time"
)

// enforceTimeLimits calls kill at the limits of wall time and CPU time, and when ctx ends.
// Once stop has returned, cpuTime is not called any more.
func enforceTimeLimits(ctx context.Context, limits Limits, started time.Time, cpuTime func() (time.Duration, bool), kill func(EndReason)) (stop func()) {
	var stops []func() bool
	if limits.WallTime > 0 {
		stops = append(stops, time.AfterFunc(limits.WallTime-time.Since(started), func() { kill(EndTimeout) }).Stop)
	}
	stops = append(stops, context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			kill(EndTimeout)
			return
		}
		kill(EndCancelled)
	}))
	stopped := make(chan struct{})
	var watching sync.WaitGroup
	if limits.CPUTime > 0 {
		watching.Go(func() { watchCPU(limits, cpuTime, kill, stopped) })
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
		close(stopped)
		watching.Wait()
	}
}

// cpuWatchLeast bounds how often the CPU time is looked at, and so by how much
// a limit can be passed: by this, on each CPU that the quota grants.
const cpuWatchLeast = 5 * time.Millisecond

// watchCPU kills the sandbox when its processes together used up their CPU time:
// resource limits of the kernel count each process for itself, and a new one
// starts at zero.
func watchCPU(limits Limits, usage func() (time.Duration, bool), kill func(EndReason), stop <-chan struct{}) {
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-stop:
			return
		case <-t.C:
		}
		used, ok := usage()
		if !ok {
			return // the result says so
		}
		left := limits.CPUTime - used
		if left <= 0 {
			kill(EndCPUTime)
			return
		}
		// The quota bounds how soon that can be used up. It is given out by
		// periods, so that a part may come at once: half of the way is safe.
		t.Reset(max(cpuWatchLeast, min(left/2/time.Duration(limits.CPUQuotaMillis())*1000, time.Minute)))
	}
}
