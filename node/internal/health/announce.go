package health

import (
	"context"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/node/internal/events"
)

// announceEvery is how often the leader looks for problems to announce.
const announceEvery = 15 * time.Second

// announced are the problems whose cause does not always have an event of its own. They need only the state.
var announced = []string{"work_blocked", "gvisor_lost", "workspace_evicted"}

// announcer counts for each problem the consecutive looks that have found it.
type announcer map[string]int

// look returns the events for the problems that have just been found for the second
// time in a row. One that passes sooner, as during a restart, raises no alert.
func (seen announcer) look(f *facts) (due []client.Event) {
	for _, c := range checks {
		if !slices.Contains(announced, c.code) {
			continue
		}
		p := c.find(f, Viewer{})
		if p == nil {
			delete(seen, c.code)
			continue
		}
		seen[c.code]++
		if seen[c.code] == 2 {
			due = append(due, client.Event{Type: "cluster.problem", Severity: client.SeverityWarning, Target: c.code, Detail: p.Summary + " " + p.Next})
		}
	}
	return due
}

// announce is the leader's duty. It lasts for the term, so a new leader announces a problem again.
func (s *Service) announce(ctx context.Context) (time.Duration, error) {
	seen := announcer{}
	tick := time.NewTicker(announceEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return 0, nil
		}
		state := s.host.State
		f := &facts{now: s.host.Now(), nodes: nodesOf(state), queued: queuedShapes(state), workspaces: workspacesOf(state)}
		for _, e := range seen.look(f) {
			events.Feature.Of(s.host).Emit(e)
		}
	}
}
