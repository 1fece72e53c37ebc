package deploy

import (
	"context"
	"slices"
	"strings"
	"testing"
)

func TestUpgradeKeepsAScheduledDrain(t *testing.T) {
	for node, want := range map[string]string{
		`{"id": "n"}`: "api nodes undrain -- n", // an older release would refuse the flag
		`{"id": "n", "window": {"at": "2030-01-01T00:00:00Z"}}`: "api nodes undrain --keep-window -- n",
	} {
		var actions []string
		m := &machine{nodeID: "n", facts: facts{Drained: true}}
		m.root = func(_ context.Context, _ string, args ...string) (string, error) {
			action := strings.Join(args[4:], " ") // after sh -c SCRIPT NAME
			actions = append(actions, action)
			if action == "api nodes get -- n" {
				return node, nil
			}
			return "", nil
		}
		if err := new(Fleet).reopen(t.Context(), m); err != nil || !slices.Contains(actions, want) {
			t.Errorf("%s: %q, %v; want %q", node, actions, err, want)
		}
	}
}
