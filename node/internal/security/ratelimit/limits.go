package ratelimit

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/settings"
)

// Limits are the settings of the classes.
var Limits = [...]*settings.Setting[int]{
	pipeline.RateGeneral:   define("rate_limit.general", "Requests per minute per user", 100),
	pipeline.RateAuth:      define("rate_limit.auth", "Failed sign-ins per minute per address, and attempts per account", 10),
	pipeline.RateMCP:       define("rate_limit.mcp", "MCP tool calls per minute per user or token", 50),
	pipeline.RateFiles:     define("rate_limit.files", "Operations on the cluster's file store per minute per user or token", 20),
	pipeline.RateWorkspace: define("rate_limit.workspace", "File, process and port operations inside workspaces per minute per user or token", 6000),
	pipeline.RateFollowUp:  define("rate_limit.follow_up", "Waits, logs and reads of one task, job or workspace, and dashboard updates, per minute per user", 6000),
}

func define(name, description string, limit int) *settings.Setting[int] {
	return settings.Define(name, description+"; 0 is no limit.", limit, settings.Between(0, MaxLimit))
}

// overrides maps token:ID and role:NAME to limits by class.
type overrides = map[string]map[string]int

// Overrides are the limits of particular tokens and roles.
var Overrides = settings.Define("rate_limit.overrides", `Limits for a token, or higher ones for a role, as in {"role:operator": {mcp: 500}, "token:ID": {files: 0}}.`, overrides{}, checkOverrides)

var overrideSubject = lazyregexp.New(`^(token:[a-z2-7]{10}|role:[a-z0-9-]{1,63})$`)

func checkOverrides(all overrides) error {
	var classes []string
	for class := range Limits {
		if c := pipeline.RateClass(class); c != pipeline.RateAuth {
			classes = append(classes, c.String())
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(all)) {
		if !overrideSubject.MatchString(subject) { // cut short, since it may be a whole token
			return fmt.Errorf("%.19q is neither role:NAME nor token:ID, with the ten characters after hf_", subject)
		}
		for class, limit := range all[subject] {
			if !slices.Contains(classes, class) || limit < 0 || limit > MaxLimit {
				return fmt.Errorf("%s: give %s a limit from 0 to %d, not %.20q %d", subject, strings.Join(classes, ", "), MaxLimit, class, limit)
			}
		}
	}
	return nil
}

// limitFor returns the limit of a request, or 0 for none, and the key that counts it.
func limitFor(r fsm.Reader, q pipeline.RateRequest) (limit int, key string) {
	if q.Limit != 0 {
		return q.Limit, q.Key
	}
	return overridden(Overrides.Get(r), q, Limits[q.Class].Get(r))
}

// overridden applies the overrides to a class's limit. A role only ever raises it, because
// a namespace's admin can bind anyone to a role.
func overridden(all overrides, q pipeline.RateRequest, limit int) (_ int, key string) {
	c, class := q.Caller, q.Class.String()
	if q.Key != c.Principal {
		return limit, q.Key
	}
	if own, ok := all["token:"+c.Token.ID][class]; ok {
		return own, "token:" + c.Token.ID
	}
	if c.Token.ID != "" && !c.Personal() && (q.Class == pipeline.RateGeneral || q.Class == pipeline.RateFollowUp) {
		return 0, q.Key // only the node's own limit applies to an admin's tokens
	}
	for i := range c.Roles {
		if raised, ok := all["role:"+c.Roles[i].Role][class]; ok && limit != 0 && (raised == 0 || raised > limit) {
			limit = raised
		}
	}
	return limit, q.Key
}
