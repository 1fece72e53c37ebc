package fsm

import "slices"

// MaxExitCode is the highest status with which a command can exit.
const MaxExitCode = 255

// The codes that stand for these ends in Shape.RetryExitCodes, as in a shell.
const (
	timeoutExitCode     = 124
	outOfMemoryExitCode = 137
)

// retries reports whether a failure is of a kind that may be retried.
func (s *Shape) retries(r *AttemptResult) bool {
	if len(s.RetryExitCodes) == 0 {
		return true
	}
	switch r.Reason {
	case EndExit:
		return slices.Contains(s.RetryExitCodes, r.ExitCode)
	case EndTimeout:
		return slices.Contains(s.RetryExitCodes, timeoutExitCode)
	case EndOutOfMemory:
		return slices.Contains(s.RetryExitCodes, outOfMemoryExitCode)
	}
	return false
}
