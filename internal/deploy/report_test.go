package deploy

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
)

func TestReportWaitsForAStartedNodeWhoseOldLeaseRanOut(t *testing.T) {
	for want, actions := range map[string][]string{"ready": {"start"}, "lost": nil} {
		synctest.Test(t, func(t *testing.T) {
			m := &machine{facts: facts{PID: 1}, nodeID: "a", actions: actions}
			state := "lost"
			m.root = func(context.Context, string, ...string) (string, error) {
				list := fmt.Sprintf(`{"nodes": [{"id": "a", "state": %q, "cpu_millis": 1000}]}`, state)
				state = "ready"
				return list, nil
			}
			f := &Fleet{machines: []*machine{m}, control: m}
			list, err := f.registeredNodes(t.Context())
			if err != nil || list[0].State != want {
				t.Errorf("after %q: got %+v, %v; want %s", actions, list, err, want)
			}
		})
	}
}
