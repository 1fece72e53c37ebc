package health

import (
	"context"
	"maps"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/security/events"
)

// announceEvery is how often the leader looks for problems to announce.
const announceEvery = 15 * time.Second

// announced are the conditions whose cause does not always have an event of its own.
var announced = []string{
	"disk_full", "files_unavailable", "backup_overdue", "work_blocked", "pool_empty", "gvisor_lost", "workspace_evicted",
	"time_wrong", "clock_skew", "deletions_held", "alerts_undelivered", "pool_unsuitable", "token_expiring",
}

func needsEvent(code string) bool {
	return slices.Contains(announced, code) ||
		slices.ContainsFunc(outcome.Activities(), func(a *outcome.Activity) bool { return a.Code == code && !a.OwnEvent })
}

// announcer counts the consecutive looks that have found each problem, and each of its subjects.
type announcer map[string]map[string]int

// look returns the events for the problems that have just been found for the second time in
// a row, at all or for a further subject. One that passes sooner, as during a restart, raises no alert.
func (seen announcer) look(f *facts) (due []client.Event) {
	before := maps.Clone(seen)
	clear(seen)
	for _, p := range f.problems(Viewer{Causes: true}) {
		if !needsEvent(p.Code) {
			continue
		}
		looks := map[string]int{}
		isNew := false
		for _, subject := range append([]string{""}, p.Subjects...) {
			looks[subject] = before[p.Code][subject] + 1
			isNew = isNew || looks[subject] == 2
		}
		seen[p.Code] = looks
		if isNew {
			due = append(due, eventOf(p))
		}
	}
	return due
}

func eventOf(p client.ClusterProblem) client.Event {
	detail := p.Summary
	if p.Cause != "" {
		detail += " Cause: " + p.Cause + "."
	}
	return client.Event{Type: "cluster.problem", Severity: p.Severity, Target: p.Code, Detail: detail + " " + p.Next}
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
		status, err := s.Cluster(ctx)
		if err != nil {
			continue // this server has not received the state yet
		}
		for _, e := range seen.look(s.gather(ctx, status)) {
			events.Feature.Of(s.host).Emit(e)
		}
	}
}
