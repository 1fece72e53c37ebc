package health

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/node/internal/backups"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/events"
	"holdfast/node/internal/integrity"
	"holdfast/node/internal/netmon"
	"holdfast/node/rpc"
)

const (
	// methodReport goes to a server: none -> report.
	methodReport = "health.report"

	// reportTimeout is short because the status is read most while servers fail.
	reportTimeout = 750 * time.Millisecond
	// roundLifetime bounds the calls that polling the status can cause.
	roundLifetime = time.Second
)

// report is what only one server knows.
type report struct {
	server string // its name; set by the receiver

	BackupError string    `cbor:"1,keyasint,omitempty"`
	BucketError string    `cbor:"2,keyasint,omitempty"`
	BucketSince time.Time `cbor:"3,keyasint,omitzero"`
	Diverged    bool      `cbor:"4,keyasint,omitempty"`
	// Unreachable has the error of each outside service that failed its last check.
	Unreachable map[string]string `cbor:"5,keyasint,omitempty"`
	// Expiring names the nodes and services whose certificates end soon.
	Expiring []string `cbor:"6,keyasint,omitempty"`
}

// round is the reports of the healthy servers at one time.
type round struct {
	at      time.Time
	reports []report // by server
	silent  []string // servers that gave none
}

func (s *Service) ownReport() report {
	r := report{
		BackupError: events.Clip(backups.Feature.Of(s.host).Status().Error),
		Diverged:    integrity.Feature.Of(s.host).Status().Status == "diverged",
	}
	if failure := blobs.Monitor.Of(s.host).Failure(); failure != nil {
		r.BucketError = events.Clip(failure.Err.Error())
		r.BucketSince = failure.Since
	}
	r.Unreachable, r.Expiring = netmon.Feature.Of(s.host).Findings()
	return r
}

// reports returns a recent round. It does not wait for servers that are known to be down.
func (s *Service) reports(ctx context.Context, status *client.ClusterStatus) round {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.round.at) < roundLifetime {
		return s.round
	}
	// Others wait for this round, so it outlives a caller who gives up.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reportTimeout)
	defer cancel()
	asked := slices.DeleteFunc(slices.Clone(status.Members), func(m client.Member) bool { return !m.Healthy && m.ID != s.host.NodeID })
	slices.SortFunc(asked, func(a, b client.Member) int { return cmp.Compare(memberName(a), memberName(b)) })
	reports := make([]report, len(asked))
	errs := make([]error, len(asked))
	var calls sync.WaitGroup
	for i, m := range asked {
		if m.ID == s.host.NodeID {
			reports[i] = s.ownReport()
			continue
		}
		calls.Go(func() { errs[i] = s.host.Peers.Call(ctx, m.ID, methodReport, nil, &reports[i]) })
	}
	calls.Wait()

	s.round = round{at: time.Now()}
	for i, m := range asked {
		remote, responded := errors.AsType[*rpc.Error](errs[i])
		switch {
		case errs[i] == nil:
			reports[i].server = memberName(m)
			s.round.reports = append(s.round.reports, reports[i])
		case responded && remote.Code == rpc.CodeNotFound: // an older release, which is a problem of its own
		default:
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

func serversOf(reports []report) (names []string) {
	for _, r := range reports {
		names = append(names, r.server)
	}
	return names
}
