package identity

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/tokenusage"
)

// maxNoticeKeys keeps a notice within the 4 KiB of headers that some proxies allow.
const maxNoticeKeys = 20

// keysNotice tells the caller of a change which keys it has suspended, and how many were transferred.
func (s *Service) keysNotice(ctx context.Context, change RightsChange, before fsm.View, taken int) string {
	var parts []string
	if taken > 0 {
		parts = append(parts, fmt.Sprintf("transferred %d key(s) to %s", taken, change.Caller.Principal))
	}
	if keys := s.suspendedSince(before); len(keys) > 0 {
		parts = append(parts, fmt.Sprintf("suspended %d key(s): %s", len(keys), s.describeKeys(ctx, change.Caller, keys)))
		if slices.ContainsFunc(keys, func(o fsm.Owned) bool { return o.Personal }) {
			parts = append(parts, "a personal token works again when its user signs in and runs 'holdfast token confirm ID'")
		}
		if slices.ContainsFunc(keys, func(o fsm.Owned) bool { return !o.Personal }) {
			parts = append(parts, "a transfer makes them work again: see docs/operate/leaving.md#suspended-keys")
		}
	}
	return strings.Join(parts, "; ")
}

// SuspensionNotice names the keys that have been suspended since a view, or returns "". A nil Service names none.
func (s *Service) SuspensionNotice(ctx context.Context, c *pipeline.Caller, before fsm.View) string {
	if s == nil {
		return ""
	}
	return s.keysNotice(ctx, RightsChange{Caller: c}, before, 0)
}

// suspendedSince leaves out the keys that have expired or are used up.
func (s *Service) suspendedSince(before fsm.View) (keys []fsm.Owned) {
	if !fsm.Suspensions.Changed(before, s.host.State.View()) {
		return nil
	}
	for o := range s.host.State.Inventory(fsm.InventoryFilter{Kinds: []fsm.OwnedKind{fsm.OwnedToken, fsm.OwnedInvitation}}, s.now()) {
		if o.Active && o.Suspended != 0 && fsm.SuspensionOf(before, fsm.KeyOf(o.Kind, o.ID)) == 0 {
			keys = append(keys, o)
		}
	}
	return keys
}

// describeKeys only counts those beyond the caller's namespaces.
func (s *Service) describeKeys(ctx context.Context, c *pipeline.Caller, keys []fsm.Owned) string {
	usage := tokenusage.Totals(ctx, s.host)
	var named []string
	for _, o := range keys {
		if len(named) == maxNoticeKeys || !c.Reaches(cmp.Or(o.Namespace, fsm.AllNamespaces)) {
			continue
		}
		text, used := string(o.Kind)+" "+o.ID, "never used"
		if o.Name != "" {
			text += fmt.Sprintf(" %+.24q", o.Name)
		}
		if last := usage[o.ID].LastUsed; last != 0 && o.Kind == fsm.OwnedToken {
			used = "last used " + time.Unix(0, last).UTC().Format(time.DateTime) + " UTC"
		} else if t, _ := fsm.FindToken(s.host.State, o.ID); t.Role == fsm.RoleNode {
			used = fmt.Sprintf("has admitted %d node(s)", t.Used)
		}
		named = append(named, text+" ("+used+")")
	}
	if more := len(keys) - len(named); more > 0 {
		named = append(named, fmt.Sprintf("%d not named here", more))
	}
	return strings.Join(named, ", ")
}
