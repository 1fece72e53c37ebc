package sandbox

import "time"

// Meter is an instance that tells what it has consumed while it runs.
type Meter interface {
	// Usage returns the totals so far, without Wall. They are zero once the instance has ended.
	Usage() Usage
	// Caveats returns what the result will have as Weaker and NotEnforced.
	Caveats() (weaker, notEnforced []string)
}

// Measure returns a function that tells what a running instance has consumed since this
// call. The peak of memory is that of its whole life.
func Measure(instance Instance) func() Usage {
	meter, ok := instance.(Meter)
	if !ok {
		return func() Usage { return Usage{} }
	}
	before, began := meter.Usage(), time.Now()
	return func() Usage {
		now := meter.Usage()
		select {
		case <-instance.Done():
			now = instance.Wait().Usage
		default:
		}
		return Usage{
			CPU: max(0, now.CPU-before.CPU), Throttled: max(0, now.Throttled-before.Throttled),
			Wall: time.Since(began), MemoryPeakBytes: now.MemoryPeakBytes, MemoryCacheBytes: now.MemoryCacheBytes,
		}
	}
}

// LimitWatcher is an instance that tells while it runs whether its result will name a limit.
type LimitWatcher interface{ ReachedLimit() bool }
