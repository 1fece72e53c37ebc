package sandbox

import (
	"fmt"

	"holdfast/sandbox/cgroup"
)

// notePIDs adds the limit that has refused a process or a thread, if any has. It reads the group.
func (s *Sandbox) notePIDs(r *Result) {
	refusal := s.refusals.Refusal(s.group)
	r.PIDsReached, r.NodePIDs = refusal.Own, describeSharedPIDs(refusal)
	if inForce := refusal.Max - 1; refusal.Own && inForce < s.limits.PIDs { // the init is one
		r.MaxPIDs = inForce
	}
}

func describeSharedPIDs(r cgroup.Refusal) string {
	switch {
	case !r.Shared:
		return ""
	case r.Dir == "":
		return "a process or thread was refused at the pids.max of a cgroup around the node, which all of its tasks share"
	}
	return fmt.Sprintf("the node's tasks together reached the limit of %d processes and threads in %s/pids.max", r.Max, r.Dir)
}
