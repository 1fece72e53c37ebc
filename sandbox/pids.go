package sandbox

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Programs name temporary files and seed random numbers by their process ID, which a new pid
// namespace would make the same in every task. So each sandbox starts counting elsewhere.

// spread is a sequence of fractions in which those that follow each other lie far apart.
type spread uint64

// newSpread starts at random, so that nodes differ.
func newSpread() spread { return spread(rand.Uint64()) }

// next returns a number below n. Any k numbers in a row are at least n/3k apart.
func (s *spread) next(n int) int {
	const goldenRatio = 0x9e3779b97f4a7c15 // its fractional part
	*s += goldenRatio
	scaled, _ := bits.Mul64(uint64(*s), uint64(n))
	return int(scaled)
}

// readPIDMax returns the bound of this pid namespace. That of a new one is no lower.
func readPIDMax() (int, error) {
	text, err := os.ReadFile("/proc/sys/kernel/pid_max")
	if err != nil {
		return 0, fmt.Errorf("find the highest process ID: %w", err)
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// nextLastPID leaves a sandbox some IDs before they wrap around.
func (l *launcher) nextLastPID() int { return 1 + l.pids.next(l.pidMax-l.pidMax/16) }

// countPIDsFrom sets the last ID of the writer's own pid namespace, which is the sandbox's.
// A kernel without CONFIG_CHECKPOINT_RESTORE lacks the file.
func (s *script) countPIDsFrom(last int) {
	text := fmt.Sprintf("%7d", last) // of one length, so that the rest of the script stays in place
	s.group = ctlPID
	s.do("open ns_last_pid", unix.SYS_OPENAT, rProc, "sys/kernel/ns_last_pid", unix.O_WRONLY|unix.O_CLOEXEC, 0).maybe().into(rFile)
	s.do("write ns_last_pid", unix.SYS_WRITE, rFile, text, len(text)).maybe()
	s.group = 0
}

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
		skip = g.pids.next(maxSkippedPIDs)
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
