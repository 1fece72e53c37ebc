package leave

import (
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/internal/clienttest"
)

// A node that may not leave is what it was before.
func TestRefusedLeaveGivesTheNodeBack(t *testing.T) {
	s, err := clienttest.Start(3)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	stuck := false
	cfg := s.Config()
	cfg.Retry.Attempts = 1
	cfg.OnAnswer = func(a client.Answer) {
		if stuck && a.Status == 409 {
			s.Inject(clienttest.Fault{Path: "/v1/nodes/node2/drain", Times: 1, Status: 503})
		}
	}
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, f := range []struct {
		drained, stuck bool
		state, says    string
	}{
		{false, false, "ready", "takes tasks again"},
		{false, true, "draining", "holdfast nodes undrain node2"},
		{true, false, "draining", "holdfast nodes undrain node2"},
	} {
		if _, err := c.Drain(t.Context(), "node2", client.DrainRequest{Drain: f.drained}); err != nil {
			t.Fatal(err)
		}
		stuck = f.stuck
		s.Inject(clienttest.Fault{Method: "DELETE", Path: "/v1/nodes/node2", Times: 1, Status: 409})
		err := drainAndRemove(t.Context(), c, "node2", func() error { return nil }, client.RemoveOptions{})
		if err == nil || !strings.Contains(err.Error(), "remove node node2") || !strings.Contains(err.Error(), f.says) {
			t.Errorf("%+v: %v", f, err)
		}
		if n, err := c.Node(t.Context(), "node2"); err != nil || n.State != f.state {
			t.Errorf("%+v: the node is %+v, %v", f, n, err)
		}
	}
}
