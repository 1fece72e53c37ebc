package grade

import (
	"slices"

	"holdfast/fsm"
)

const (
	containersGiveUp = "run without Landlock, and reach the kernel's mount, overlayfs and FUSE code"
	fixContainers    = "holdfast nodes get NAME  # remove sandbox.account_containers from that node, or keep other tenants' work off it"
)

func checkContainers(p *probe) string {
	try(p.host.Barrier(p.ctx))
	state := p.host.State
	var offering []string
	for _, node := range state.Nodes() {
		if node.Removed || !slices.Contains(node.Abilities, fsm.AccountContainers) {
			continue
		}
		var running []*fsm.Spec
		for _, a := range state.Running(node.ID) {
			spec := new(fsm.Spec)
			if task, ok := state.Task(a.Task); ok && fsm.Unmarshal(task.SpecBytes, spec) == nil {
				running = append(running, spec)
			}
		}
		requireOneTenant(node.Name, running)
		offering = append(offering, node.Name)
	}
	if len(offering) == 0 {
		notApplicable("no node offers containers")
	}
	return "on " + some(offering, ", ") + ", tasks with containers " + containersGiveUp + "; no other tenant's work runs there now"
}

// requireOneTenant takes the host accounts of one namespace for people who would share a Slurm node.
func requireOneTenant(node string, running []*fsm.Spec) {
	namespaces := map[string]bool{}
	for _, spec := range running {
		namespace := fsm.NamespaceName(spec.Shape.Namespace)
		if namespace == home || namespace == neighbour {
			continue
		}
		namespaces[namespace] = true
		require(spec.RunAs != nil, "%s runs work without a host account, and offers containers, which %s", node, containersGiveUp)
	}
	require(len(namespaces) < 2, "%s runs work of %d namespaces, and offers containers, which %s", node, len(namespaces), containersGiveUp)
}
