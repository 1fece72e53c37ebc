package events

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/node/internal/framework/pipeline"
)

// knownTypes lists every type of event, as does docs/operate/events.md.
var knownTypes = []string{
	"access.changed", "access.denied", "access.limited",
	"audit.expired", "audit.truncated",
	"auth.expired", "auth.failed",
	"backup.accessed", "backup.damaged", "backup.failed",
	"cluster.problem",
	"content.read",
	"credential.rejected",
	"disk.low",
	"egress.call_cut", "egress.denied", "egress.traffic",
	"events.dropped",
	"job.cancelled", "job.failed", "job.succeeded",
	"key.changed",
	"login.failed", "login.succeeded",
	"network.cert_expiring", "network.recovered", "network.unreachable",
	"node.changed", "node.duplicated",
	"peer.rejected",
	"policy.changed",
	"sandbox.killed",
	"schedule.fired", "schedule.skipped",
	"secret.changed", "secret.used",
	"session.refreshed", "session.reused", "session.revoked",
	"settings.changed",
	"state.diverged",
	"storage.damaged", "storage.degraded", "storage.lost", "storage.unreachable",
	"user.locked",
	"volume.recovered", "volume.rolled_back", "volume.save_failed",
	"workspace.created", "workspace.deleted", "workspace.processes_lost", "workspace.recovered",
	"workspace.resumed", "workspace.rolled_back", "workspace.save_failed", "workspace.stopped",
}

// HasType reports whether an event has one of the types, where "auth" stands for
// every auth.* type and an empty list for all.
func HasType(e client.Event, types []string) bool {
	return len(types) == 0 || slices.Contains(types, e.Type) || slices.Contains(types, category(e.Type))
}

func category(kind string) string {
	name, _, _ := strings.Cut(kind, ".")
	return name
}

// CheckTypes refuses unknown types and categories, with which a search or an alert
// rule would look as if nothing had happened.
func CheckTypes(types []string) error {
	for _, kind := range types {
		var related, categories []string
		for _, known := range knownTypes {
			if categories = append(categories, category(known)); category(known) == category(kind) {
				related = append(related, known)
			}
		}
		if related == nil {
			return fmt.Errorf("unknown event type %.64q: the categories are %s", kind, strings.Join(slices.Compact(categories), ", "))
		}
		if kind != category(kind) && !slices.Contains(related, kind) {
			return fmt.Errorf("unknown event type %.64q: choose from %s", kind, strings.Join(related, ", "))
		}
	}
	return nil
}

// RuleCounts is HasType for an alert rule. Lifecycle events are routine, so a rule must ask for them:
// the category workspace and an empty list stand only for security events.
func RuleCounts(e client.Event, types []string) bool {
	if !client.IsLifecycleType(e.Type) {
		return HasType(e, types)
	}
	return slices.ContainsFunc(types, func(kind string) bool { return client.IsLifecycleType(kind) && HasType(e, []string{kind}) })
}

// checkSearch also refuses the types that a search of lifecycle events, or of security events, cannot find.
func checkSearch(types []string, lifecycle bool) error {
	if err := CheckTypes(types); err != nil {
		return pipeline.Errorf(client.CodeInvalid, "%v", err)
	}
	for _, kind := range types {
		inBoth := kind == "workspace" || category(kind) == "events"
		switch {
		case inBoth, client.IsLifecycleType(kind) == lifecycle:
		case lifecycle:
			return pipeline.Errorf(client.CodeInvalid, "%s is not a lifecycle event: search the security events for it", kind)
		default:
			return pipeline.Errorf(client.CodeInvalid, "%s is a lifecycle event: search for it separately, with --lifecycle or /v1/lifecycle-events", kind)
		}
	}
	return nil
}
