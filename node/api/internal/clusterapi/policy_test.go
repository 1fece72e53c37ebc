package clusterapi

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/policy"
)

func TestNewPolicyNamesNeedTheFeatureLevel(t *testing.T) {
	if level, name := policy.FeatureLevel(`forbid (principal, action == Action::"read", resource is Path); // Host::"a"`); level != fsm.BaseFeatureLevel {
		t.Errorf("a rule of the first release needs level %d for %s", level, name)
	}
	s := &Routes{state: fsm.New(fsm.Limits{FeatureLevel: fsm.BaseFeatureLevel})}
	s.grants = policy.NewGrants(func(string) string { return "" })
	for _, rule := range []string{
		`forbid (principal, action == Action::"connect", resource);`,
		`forbid (principal, action, resource in Host::"example.com");`,
		`forbid (principal, action, resource is Registry);`,
		`forbid (principal, action, resource) when { resource is Secret };`,
		`forbid (principal, action, resource) when { resource in [Namespace::"ml"] };`,
	} {
		in := &core.BodyInput{RawBody: fmt.Appendf(nil, `{"text": %q}`, rule)}
		if _, err := s.setPolicy(t.Context(), &core.Call{}, in); err == nil || !strings.Contains(err.Error(), "needs feature level 2") {
			t.Errorf("%s: %v", rule, err)
		}
	}
}
