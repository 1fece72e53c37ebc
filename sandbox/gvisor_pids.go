package sandbox

const (
	// gVisor has no ns_last_pid. Its agent uses IDs up with one system call each, so it skips few.
	maxSkippedPIDs = 2048
	// guestPIDGap is more than the threads of two agents differ by.
	guestPIDGap = 24
	// A restore must stay fast, and skips only this fraction. That sets the forks of one image apart.
	restoredPIDDivisor = 8
)

// pidsToSkip keeps a distance from the living guests, as long as there is room. It requires mu.
func (g *GVisor) pidsToSkip() int {
	var skip int
	for range maxSkippedPIDs / guestPIDGap {
		skip = g.pids.Next(maxSkippedPIDs)
		if !g.startsNear(skip) {
			break
		}
	}
	return skip
}

func (g *GVisor) startsNear(skip int) bool {
	for guest := range g.living {
		if max(guest.skipPIDs-skip, skip-guest.skipPIDs) < guestPIDGap {
			return true
		}
	}
	return false
}
