package guest

import (
	"fmt"
	"path"
	"strings"
)

// owner is the command or container to which a process belongs. A process that has exited has none.
type owner struct {
	command   string // the name of its group below commandGroups
	container string // its ID, or ""
	daemon    bool   // it is the Docker daemon or one of its helpers, such as containerd
}

// owners returns a function that finds the owner of a process by its cgroups.
func (m *Machine) owners() func(pid int) owner {
	var daemonGroup string
	if p := m.docker.running(); p != nil {
		daemonGroup = path.Base(p.group)
	}
	agentGroups := readSmall("/proc/self/cgroup")
	return func(pid int) owner {
		return ownerOf(readSmall(fmt.Sprintf("/proc/%d/cgroup", pid)), agentGroups, daemonGroup)
	}
}

// ownerOf takes two files in the format of /proc/PID/cgroup. Only a container has a memory cgroup of its own.
func ownerOf(groups, agentGroups, daemonGroup string) owner {
	job, memory := cgroupPath(groups, "job"), cgroupPath(groups, "memory")
	if job == "" {
		return owner{}
	}
	o := owner{command: path.Base(job)}
	if memory != cgroupPath(agentGroups, "memory") {
		o.container = path.Base(memory)
	}
	o.daemon = o.container == "" && o.command == daemonGroup
	return o
}

func cgroupPath(groups, controller string) string {
	_, after, _ := strings.Cut(groups, ":"+controller+":")
	name, _, _ := strings.Cut(after, "\n")
	return name
}
