package health

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/monitors/integrity"
	"holdfast/node/internal/monitors/netmon"
	"holdfast/node/internal/security/events"
	"holdfast/node/internal/storage/backups"
)

const (
	// methodReport goes to a server: none -> report.
	methodReport = "health.report"

	// reportTimeout is short because the status is read most while servers fail.
	reportTimeout = 750 * time.Millisecond
	// unhealthyTimeout is for a server that the leader does not hear, which is probably down.
	unhealthyTimeout = 250 * time.Millisecond
	// roundLifetime bounds the calls that polling the status can cause.
	roundLifetime = time.Second
)

// report is what only one server knows.
type report struct {
	id, server string // its ID and name; set by the receiver

	BackupError string `cbor:"1,keyasint,omitempty"`
	Diverged    bool   `cbor:"4,keyasint,omitempty"`
	// Expiring names the nodes and services whose certificates end soon.
	Expiring []string `cbor:"6,keyasint,omitempty"`

	Failures []outcome.Failure `cbor:"60,keyasint,omitempty"`
	Workers  []workerReport    `cbor:"61,keyasint,omitempty"` // from the leader
}

// round is the reports of the running servers at one time.
type round struct {
	at      time.Time
	reports []report // by server
	silent  []string // servers that gave none
}

func (s *Service) ownReport() report {
	return report{
		BackupError: events.Clip(backups.Feature.Of(s.host).Status().Error),
		Diverged:    integrity.Feature.Of(s.host).Status().Status == "diverged",
		Expiring:    netmon.Feature.Of(s.host).Expiring(),
		Failures:    s.host.Outcomes.Failures(),
		Workers:     s.workers.current(time.Now()),
	}
}

// reports returns a recent round. It does not wait for servers that are known to be down.
// One that is behind but renews its lease, as with a stalled disk, can say why.
func (s *Service) reports(ctx context.Context, status *client.ClusterStatus) round {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.round.at) < roundLifetime {
		return s.round
	}
	// Others wait for this round, so it outlives a caller who gives up.
	ctx = context.WithoutCancel(ctx)
	asked := slices.DeleteFunc(slices.Clone(status.Members), func(m client.Member) bool {
		v, _ := s.host.State.Node(fsm.NodeID(m.ID))
		return !m.Healthy && v.Lost && m.ID != s.host.NodeID
	})
	slices.SortFunc(asked, func(a, b client.Member) int { return cmp.Compare(memberName(a), memberName(b)) })
	reports := make([]report, len(asked))
	errs := make([]error, len(asked))
	var calls sync.WaitGroup
	for i, m := range asked {
		if m.ID == s.host.NodeID {
			reports[i] = s.ownReport()
			continue
		}
		timeout := reportTimeout
		if !m.Healthy {
			timeout = unhealthyTimeout
		}
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			errs[i] = s.host.Peers.Call(ctx, m.ID, methodReport, nil, &reports[i])
		})
	}
	calls.Wait()

	s.round = round{at: time.Now()}
	for i, m := range asked {
		switch {
		case errs[i] == nil:
			reports[i].Failures = sanitized(reports[i].Failures)
			reports[i].id = m.ID
			reports[i].server = memberName(m)
			s.round.reports = append(s.round.reports, reports[i])
		case m.Healthy:
			s.round.silent = append(s.round.silent, memberName(m))
		}
	}
	return s.round
}

func memberName(m client.Member) string { return cmp.Or(m.Name, m.ID) }

// where returns the reports that meet a condition.
func (r round) where(condition func(report) bool) (found []report) {
	for _, one := range r.reports {
		if condition(one) {
			found = append(found, one)
		}
	}
	return found
}
