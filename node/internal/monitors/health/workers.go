package health

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/lib/rpc"
)

const (
	// MethodFailures goes from a worker-only node to the leader: []outcome.Failure -> none.
	MethodFailures = "health.failures"

	// A worker repeats its failures while it has any, so a new leader soon has them too.
	sendEvery = 2 * time.Second
	// workerReportLifetime outlasts a few lost calls.
	workerReportLifetime = 5 * sendEvery

	// These bound what the leader holds for a worker, and what it passes on for all of them.
	maxFailuresPerWorker = 32
	maxRelayedPerCode    = maxSubjects
)

// Sender tells the leader what fails on a worker-only node. Workers are too many to be asked
// for each status, as servers are. A healthy one sends nothing.
var Sender = feature.DefineEverywhere(func(h *feature.Host) (struct{}, error) {
	if h.WorkerOnly() {
		h.Go(func(ctx context.Context) { sendFailures(ctx, h) })
	}
	return struct{}{}, nil
})

func sendFailures(ctx context.Context, h *feature.Host) {
	hadFailures := false
	for {
		select {
		case <-time.After(sendEvery):
		case <-ctx.Done():
			return
		}
		failures := h.Outcomes.Failures()
		if len(failures) > 0 || hadFailures {
			call, cancel := context.WithTimeout(ctx, sendEvery)
			_ = h.Peers.Call(call, h.LeaderID(), MethodFailures, failures, nil) // it is repeated, or the last one expires
			cancel()
		}
		hadFailures = len(failures) > 0
	}
}

func (s *Service) receiveFailures(_ context.Context, peer string, body []byte) (any, error) {
	var failures []outcome.Failure
	if err := rpc.Decode(body, &failures); err != nil {
		return nil, rpc.Errorf(rpc.CodeInvalid, "failures of node %s: %v", peer, err)
	}
	sender, _ := s.host.State.Node(fsm.NodeID(peer))
	s.workers.put(peer, workerReport{Name: cmp.Or(sender.Name, peer), Failures: failures, at: time.Now()})
	return nil, nil
}

// workerReport is what keeps failing on one worker-only node.
type workerReport struct {
	Name     string            `cbor:"1,keyasint"`
	Failures []outcome.Failure `cbor:"2,keyasint"`

	at time.Time // when the leader received it
}

// workerReports holds the latest report of each worker.
type workerReports struct {
	mu   sync.Mutex
	byID map[string]workerReport
}

func (w *workerReports) put(id string, r workerReport) {
	const perCode = 4 // so that one activity with many subjects hides no other
	kept := limitPerCode(sanitized(r.Failures), map[string]int{}, perCode)
	r.Failures = kept[:min(len(kept), maxFailuresPerWorker)]
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byID == nil {
		w.byID = map[string]workerReport{}
	}
	w.byID[id] = r
}

// current returns the reports that have failures and have not expired, by name.
func (w *workerReports) current(now time.Time) (reports []workerReport) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.byID, func(_ string, r workerReport) bool { return now.Sub(r.at) > workerReportLifetime })
	byName := slices.SortedFunc(maps.Values(w.byID), func(a, b workerReport) int { return cmp.Compare(a.Name, b.Name) })
	relayed := map[string]int{}
	for _, r := range byName {
		r.Failures = limitPerCode(r.Failures, relayed, maxRelayedPerCode)
		if len(r.Failures) > 0 {
			reports = append(reports, r)
		}
	}
	return reports
}

// limitPerCode returns the failures for which counts, which it raises, is below the limit.
func limitPerCode(failures []outcome.Failure, counts map[string]int, limit int) (kept []outcome.Failure) {
	for _, f := range failures {
		if counts[f.Code] < limit {
			counts[f.Code]++
			kept = append(kept, f)
		}
	}
	return kept
}

func sanitized(failures []outcome.Failure) (clean []outcome.Failure) {
	for _, f := range failures {
		clean = append(clean, f.Sanitized())
	}
	return clean
}
