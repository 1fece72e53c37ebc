package taskspec

import (
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

func convertContainers(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	switch {
	case !t.Containers:
	case !t.HostAccount:
		f.Add("containers", "needs a host account: add --host-account, or use --docker on gVisor")
	case t.Writable || t.FilesFrom != "":
		f.Add("containers", "cannot be combined with a writable root or files_from")
	}
	spec.Containers = t.Containers
}

func showContainers(spec *fsm.Spec, t *client.TaskSpec) { t.Containers = spec.Containers }
