package grade

import (
	"fmt"
	"strings"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/hostgroups"
	"holdfast/node/internal/security/identity"
	"holdfast/node/internal/security/owners"
)

func checkLeavers(p *probe) string {
	try(p.host.Barrier(p.ctx))
	keys, work := leftBehind(p.host)
	requireOr("holdfast user leftovers NAME  # then revoke each, or rotate it and run: holdfast user transfer NAME --kind token --to user:OTHER",
		len(keys) == 0, "%s", some(keys, "; "))
	requireOr("holdfast user leftovers  # then transfer or stop that work", len(work) == 0, "%s", some(work, "; "))
	for _, problem := range must(p.asAdmin().Cluster(p.ctx)).Problems {
		requireOr("holdfast user update NAME --host-account NAME  # or set sandbox.account_check_groups on the nodes",
			problem.Code != hostgroups.Stale.Code, "%s", problem.Summary)
		isReuse := problem.Code == hostgroups.Reused.Code || problem.Code == hostgroups.Suspended.Code
		requireOr("holdfast user update NAME --no-host-account  # or, if it is still the same person, bind the account again", !isReuse, "%s", problem.Summary)
	}
	return "no key or invitation gives more than the person behind it holds, and no work runs for an owner who has lost the right to it"
}

// leftBehind describes the credentials and the work that have outlived their owners' rights.
func leftBehind(h *feature.Host) (keys, work []string) {
	rights := owners.NewRights(h)
	filter := fsm.InventoryFilter{Kinds: append([]fsm.OwnedKind{fsm.OwnedToken, fsm.OwnedInvitation}, owners.WorkKinds...)}
	for item := range h.State.Inventory(filter, h.Now().UnixNano()) {
		ofAProbe := item.Namespace == home || item.Namespace == neighbour
		ofAJob := item.Step.Job != 0 // the job stands for it
		if !item.Active || item.Personal || ofAProbe || ofAJob {
			continue
		}
		if item.Kind == fsm.OwnedToken || item.Kind == fsm.OwnedInvitation {
			if why := outlivesIssuer(h, item); why != "" {
				keys = append(keys, fmt.Sprintf("%s %s still works, but its creator %s %s", item.Kind, item.ID, item.Owner, why))
			}
		} else if why := rights.Stranded(item); why != "" {
			work = append(work, fmt.Sprintf("%s %s/%s is active, but %s", item.Kind, item.Namespace, item.ID, why))
		}
	}
	return keys, work
}

// outlivesIssuer says why the person who has seen a credential's secret should no longer have it, or returns "".
// One without a person behind it is not judged: revoking a key after it has made its successor is good practice.
func outlivesIssuer(h *feature.Host, credential fsm.Owned) string {
	if !strings.HasPrefix(credential.Owner, "user:") && !strings.HasPrefix(credential.Owner, fsm.FormerPrincipal("")) {
		return ""
	}
	person, lost := identity.Owner(h.Pipeline, credential.Owner, "")
	if lost != nil {
		return lost.Error()
	}
	holder := &pipeline.Caller{Principal: "token:" + credential.ID}
	if credential.Kind == fsm.OwnedInvitation {
		holder, _ = identity.Owner(h.Pipeline, "user:"+credential.ID, "")
	} else if t, _ := fsm.FindToken(h.State, credential.ID); t.Role == fsm.RoleNode && !person.IsClusterAdmin() {
		return "may no longer admit nodes"
	}
	if h.Pipeline.MayActAs(person, holder) != nil {
		return "does not hold the rights that it gives"
	}
	return ""
}
