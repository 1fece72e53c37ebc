package launcher

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/protocol"
)

// readPIDMax returns the bound of this pid namespace. That of a new one is no lower.
func readPIDMax() (int, error) {
	text, err := os.ReadFile("/proc/sys/kernel/pid_max")
	if err != nil {
		return 0, fmt.Errorf("find the highest process ID: %w", err)
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// nextLastPID leaves a sandbox some IDs before they wrap around.
func (l *launcher) nextLastPID() int { return 1 + l.pids.Next(l.pidMax-l.pidMax/16) }

// countPIDsFrom sets the last ID of the writer's own pid namespace, which is the sandbox's.
// A kernel without CONFIG_CHECKPOINT_RESTORE lacks the file.
func (s *script) countPIDsFrom(last int) {
	text := fmt.Sprintf("%7d", last) // of one length, so that the rest of the script stays in place
	s.group = protocol.CtlPID
	s.do("open ns_last_pid", unix.SYS_OPENAT, rProc, "sys/kernel/ns_last_pid", unix.O_WRONLY|unix.O_CLOEXEC, 0).Maybe().Into(rFile)
	s.do("write ns_last_pid", unix.SYS_WRITE, rFile, text, len(text)).Maybe()
	s.group = 0
}
