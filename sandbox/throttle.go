package sandbox

// throttledMillis lets a guest respond slowly, and take some MiB a second at most.
const throttledMillis = 20

// Throttler is an instance that can be slowed down while its node frees memory or disk space.
type Throttler interface {
	// Throttle takes nearly all CPU time from the instance, or gives it back. It does not
	// slow down a checkpoint.
	Throttle(on bool) error
}

// Throttle implements Throttler.
func (g *Guest) Throttle(on bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.throttled = on
	return g.applyLimits()
}
