package grade

import (
	"slices"
	"sync"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/security/owners"
)

const (
	containersGiveUp = "run without Landlock, and reach the kernel's mount, overlayfs and FUSE code"
	fixContainers    = "holdfast reload  # on that node, after setting namespaces: [NAME] in its config.yaml; or remove sandbox.account_containers"
)

func checkContainers(p *probe) string {
	try(p.host.Barrier(p.ctx))
	state := p.host.State
	tenants := sync.OnceValue(func() []string { return tenantNamespaces(p.host) })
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
		admits := fsm.NamespacesOf(node.Abilities).Admit
		admitted := slices.DeleteFunc(slices.Clone(tenants()), func(name string) bool { return !admits(name) })
		require(len(admitted) < 2, "%s takes the work of several tenants' namespaces (%s), and offers containers, which %s", node.Name, some(admitted, ", "), containersGiveUp)
		offering = append(offering, node.Name)
	}
	if len(offering) == 0 {
		notApplicable("no node offers containers")
	}
	return "on " + some(offering, ", ") + ", tasks with containers " + containersGiveUp + "; no other tenant's work runs there, or could"
}

// tenantNamespaces returns those in which someone besides the cluster's admins may submit.
func tenantNamespaces(h *feature.Host) (names []string) {
	var principals []string
	for u := range fsm.Users.Scan(h.State.View(), "", "") {
		if !temporaryUser.MatchString(u.Name) {
			principals = append(principals, u.Principal())
		}
	}
	for _, t := range h.State.Tokens() {
		expired := t.Expires != 0 && t.Expires <= h.Now().UnixNano()
		isOwn := t.Name == home || t.TermsOrZero().Personal // a personal token has no more than its user
		if !expired && !isOwn {
			principals = append(principals, "token:"+t.ID)
		}
	}
	all := []string{fsm.DefaultNamespace}
	for _, n := range fsm.Namespaces.List(h.State, "") {
		if n.Name != fsm.DefaultNamespace && !Reserved(n.Name) {
			all = append(all, n.Name)
		}
	}
	for _, name := range all {
		rights := owners.NewRights(h)
		isTenant := func(principal string) bool {
			owner := rights.Of(principal, name)
			return owner.Lost == "" && !owner.Caller.IsClusterAdmin()
		}
		if slices.ContainsFunc(principals, isTenant) {
			names = append(names, name)
		}
	}
	return names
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
