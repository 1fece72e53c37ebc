package partitions

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/taskspec"
)

// CheckChange refuses a field for which the server would refuse all of the partition's jobs, unless the field is as it was.
func (list entries) CheckChange(current entries) error {
	for _, e := range list {
		var known []string
		if at := slices.IndexFunc(current, func(old entry) bool { return old.Name == e.Name }); at >= 0 {
			known = faultsOfJobs(current[at].partition())
		}
		for _, fault := range faultsOfJobs(e.partition()) {
			if !slices.Contains(known, fault) {
				return fmt.Errorf("%s: %s", e.Name, fault)
			}
		}
	}
	return nil
}

// faultsOfJobs asks the rules for a task about each value that a job takes from its partition.
// It leaves out the defaults for the time and the GPUs, since a job can give its own.
func faultsOfJobs(p client.Partition) (faults []string) {
	try := func(field string, spec client.TaskSpec) {
		spec.Command = []string{"sbatch"}
		var f problem.Faults
		converted := taskspec.Convert(&spec, &f)
		taskspec.CheckSandbox(&converted, &f)
		for _, fault := range f.List {
			faults = append(faults, field+": "+fault.Message)
		}
	}
	for _, host := range p.AllowHosts {
		try(fmt.Sprintf("allow_hosts: %.200q", host), client.TaskSpec{AllowHosts: []string{host}})
	}
	if len(p.AllowHosts) > taskspec.MaxAllowHosts {
		try("allow_hosts", client.TaskSpec{AllowHosts: p.AllowHosts})
	}
	for _, entry := range p.Paths {
		mount := client.Mount{Source: "/shared", Target: strings.TrimSuffix(entry, ":rw")} // a job's source is where the path leads
		try(fmt.Sprintf("paths: %.200q", entry), client.TaskSpec{Mounts: []client.Mount{mount}})
	}
	try("constraints", client.TaskSpec{Constraints: p.Constraints})
	try("grace", client.TaskSpec{Timeouts: client.Timeouts{Grace: p.Grace}})
	return faults
}
