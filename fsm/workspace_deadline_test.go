package fsm

import (
	"testing"
	"time"
)

func TestTTLRulesKeepAnEarlierUpdate(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.openDev()
	for i, c := range []struct {
		rule    TTLRule
		ttl     time.Duration
		applies bool
	}{
		{TTLAlways, time.Hour, true},
		{TTLExtends, time.Minute, false},
		{TTLExtends, 2 * time.Hour, true},
		{TTLReplaces, time.Minute, true},
		{TTLAlways, 0, true},
		{TTLReplaces, time.Hour, false},
		{TTLExtends, time.Hour, false},
	} {
		before := r.dev().State.Deadline
		r.updateDev(UpdateWorkspace{Options: WorkspaceOptions{TTL: &c.ttl}, TTLRule: c.rule})
		if changed := r.dev().State.Deadline != before; changed != c.applies {
			t.Errorf("update %d, %+v, has changed the deadline: %v", i, c, changed)
		}
	}
	r.record("ttl_rules")
}
