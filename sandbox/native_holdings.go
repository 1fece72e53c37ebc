package sandbox

import (
	"fmt"
	"os"
	"time"

	"holdfast/sandbox/internal/mounttable"
)

// Holdings is what belongs to one attempt on this machine.
type Holdings struct {
	PIDs    []int    // of its processes, as the host counts them
	Cgroups []string // its folders in the cgroup file systems
	Mounts  []string // the mount points within its own root
	Folders []string // paths of the host below which it may write
}

// Holdings looks at what the attempt has now. All of it is empty once nothing is left;
// the error is that of a cgroup that cannot be read.
func (s *Sandbox) Holdings() (Holdings, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.armed || s.released {
		return Holdings{}, nil
	}
	h := Holdings{Cgroups: s.group.Dirs(), Folders: s.folders}
	var err error
	if h.PIDs, err = s.group.PIDs(); err != nil {
		return h, err
	}
	for _, pid := range h.PIDs {
		info, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid))
		if err != nil || len(info) == 0 {
			continue // it has ended; and they share them
		}
		for _, m := range mounttable.Entries(info) {
			h.Mounts = append(h.Mounts, m.Point)
		}
		break
	}
	return h, nil
}

// slowEnd is how long the processes of an attempt may take to die before the log
// tells what stays.
const slowEnd = 10 * time.Second

func (s *Sandbox) tellSlowEnd() {
	h, err := s.Holdings()
	s.rt.log.Warn("a sandbox takes long to end", "sandbox", s.id, "processes", h.PIDs, "cgroups", h.Cgroups, "folders", h.Folders, "error", err)
}
