package sandbox

import (
	"fmt"

	"holdfast/sandbox/internal/space"
)

// TolerateAdvice ends the message of a command that has failed only because it reached a limit.
const TolerateAdvice = "if the program copes with that, use --tolerate-limits (tolerate_limits)"

// Shortage has the limits that a command of Exec has run into.
type Shortage struct {
	Memory   bool // one of its processes was killed
	PIDs     bool
	NodePIDs string // see Result.NodePIDs
	Space    string // from SpaceWatch.Stop
}

// AddShortage names the limits, and fails a command that has succeeded, unless they are tolerated.
// A pipeline hides the failure of all but its last program.
func (r *Result) AddShortage(s Shortage, limits Limits, tolerated bool) {
	withhold := !r.failed() && !tolerated && s != Shortage{}
	if s.Memory && withhold {
		r.Message = join(r.Message, fmt.Sprintf("raise --memory above %d MiB", limits.MemoryBytes>>20))
		r.Reason, r.ExitCode, r.Signal = EndOutOfMemory, -1, "SIGKILL"
	}
	if s.PIDs && r.Reason != EndStartFailed {
		r.Message = join(r.Message, "while the command ran, the sandbox reached its limit of processes and threads")
		if !tolerated {
			r.Message += fmt.Sprintf(": raise --pids above %d", limits.PIDs)
		}
	}
	r.Message = join(join(r.Message, s.NodePIDs), s.Space)
	if withhold {
		r.Message = join(r.Message, TolerateAdvice)
		r.Withhold()
	}
}

// SpaceWatch follows a sandbox's own directories while a command runs. The zero value follows none.
type SpaceWatch struct{ files, tmp, shm *SpaceGauge }

// StartSpaceWatch takes a function for the sandbox's volume, one for a /tmp in memory, and one
// for /dev/shm. Each may be nil.
func StartSpaceWatch(files, tmp, shm func() Space) SpaceWatch {
	watch := func(look func() Space) *SpaceGauge {
		if look == nil {
			return nil
		}
		return space.Watch(func() Space { return withMargin(look()) })
	}
	return SpaceWatch{watch(files), watch(tmp), watch(shm)}
}

// withMargin gives a directory in memory the margin of a disk. Otherwise it is full for too short
// a time to be seen: sort deletes its files as soon as a write is refused.
func withMargin(s Space) Space {
	const maxMarginBytes = 2 << 20
	s.Full = s.Full || s.UsedBytes > 0 && s.FreeBytes <= min(maxMarginBytes, (s.UsedBytes+s.FreeBytes)/8)
	return s
}

// Stop names a directory that has become full, or returns "".
func (w SpaceWatch) Stop() (message string) {
	check := func(g *SpaceGauge, what, flag string) {
		if g == nil {
			return
		}
		if _, filled := g.Stop(); filled {
			message = fmt.Sprintf("%s became full while the command ran: delete files, or raise %s", what, flag)
		}
	}
	check(w.shm, "/dev/shm", "--memory")
	check(w.tmp, "/tmp", "--memory")
	check(w.files, "the space for its files", "--disk")
	return message
}
