package guest

import (
	"fmt"
	"math"

	"golang.org/x/sys/unix"

	"holdfast/sandbox"
	"holdfast/sandbox/internal/agent"
)

// lookAtLimits notes the limits at which the sandbox is now. gVisor does not count refused
// forks, so one that is reached only between two looks is missed.
func (m *Machine) lookAtLimits() {
	var threads int64
	_, _ = fmt.Sscan(readSmall(limitGroup+"/pids.current"), &threads) // root may have removed the group
	if threads > 0 && threads >= m.limits().PIDs && !m.pidsReached.Load() {
		m.pidsReached.Store(true)
		m.reportReached()
	}
	m.lookAtShm()
}

// lookAtShm returns how much more /dev/shm can take, if it is in use and has not been full yet.
func (m *Machine) lookAtShm() (freeBytes int64) {
	var shm unix.Statfs_t
	if m.shmFull.Load() || unix.Statfs("/dev/shm", &shm) != nil || shm.Bavail == shm.Blocks {
		return math.MaxInt64
	}
	if agent.NearlyFull(shm.Bavail, shm.Blocks) {
		m.shmFull.Store(true)
		m.reportReached()
	}
	return int64(shm.Bavail) * shm.Bsize
}

func (m *Machine) shmIsEmpty() (empty bool) {
	_ = m.Files("", "", func(files *sandbox.Files) error { // after an error, it is not known to be
		empty = files.SharedMemoryIsEmpty()
		return nil
	})
	return empty
}

// reportReached tells the node at once, because a sandbox that it kills sends no last report.
func (m *Machine) reportReached() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.announce()
}

func (m *Machine) reached() agent.Reached {
	return agent.Reached{MemoryKills: m.memoryKills.Load(), PIDs: m.pidsReached.Load(), Shm: m.shmFull.Load()}
}
