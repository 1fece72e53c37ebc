package sandbox

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeLimits(t *testing.T) {
	const stopAfter = time.Hour
	for name, c := range map[string]struct {
		limits           Limits
		deadline, cancel time.Duration // of the context
		want             EndReason
		after            time.Duration
	}{
		"wall time counts from the start": {limits: Limits{WallTime: time.Minute}, want: EndTimeout, after: 50 * time.Second},
		"CPU time":                        {limits: Limits{CPUTime: time.Minute, CPUMillis: 500}, want: EndCPUTime, after: 2 * time.Minute},
		"deadline":                        {deadline: time.Minute, want: EndTimeout, after: time.Minute},
		"cancellation":                    {cancel: time.Minute, want: EndCancelled, after: time.Minute},
		"stopped before all":              {limits: Limits{WallTime: 2 * stopAfter, CPUTime: stopAfter, CPUMillis: 500}, deadline: 2 * stopAfter},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(c.deadline, 9*stopAfter))
				defer cancel()
				defer time.AfterFunc(cmp.Or(c.cancel, 9*stopAfter), cancel).Stop()
				began := time.Now()
				halfACPU := func() (time.Duration, bool) { return time.Since(began) / 2, true }
				killed := make(chan EndReason, 3)
				stop := enforceTimeLimits(ctx, c.limits, began.Add(-10*time.Second), halfACPU, func(why EndReason) { killed <- why })
				stopped := make(chan struct{})
				time.AfterFunc(stopAfter, func() {
					stop()
					close(stopped)
				})
				select {
				case why := <-killed:
					if late := time.Since(began) - c.after; why != c.want || late < 0 || late > cpuWatchLeast {
						t.Errorf("killed with %s after %s, want %q after %s", why, time.Since(began), c.want, c.after)
					}
				case <-time.After(3 * stopAfter):
					if c.want != "" {
						t.Errorf("not killed, want %s", c.want)
					}
				}
				<-stopped
			})
		})
	}
}
