package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"holdfast/client"
	"holdfast/node/internal/backups"
)

const octets = "application/octet-stream"

func (s *server) registerCluster() {
	register(s, operation{
		id: "get-cluster", method: http.MethodGet, path: "/v1/cluster", tag: "cluster",
		summary: "Get the cluster's status", description: "Returns the responding node's view of the cluster. Works without a leader.",
		problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
	}, s.getCluster)
	register(s, operation{
		id: "transfer-leadership", method: http.MethodPost, path: "/v1/cluster/transfer", tag: "cluster", mutation: true, status: http.StatusNoContent,
		summary: "Transfer leadership", description: "An Idempotency-Key has no effect here.", problems: []string{client.CodeConflict, client.CodeUnavailable},
	}, s.transfer)
	register(s, operation{
		id: "save-snapshot", method: http.MethodGet, path: "/v1/snapshot", tag: "cluster", mutation: true, long: true, produces: octets,
		summary: "Save a portable snapshot",
		description: "Returns the whole replicated state in plaintext, including the keyring, which decrypts every secret and stored file: encrypt it before you store it. " +
			"It has no file content. A partial response is not a valid snapshot. This request is audited.",
		problems: []string{client.CodeUnavailable},
	}, s.saveSnapshot)
	register(s, operation{
		id: "restore-snapshot", method: http.MethodPost, path: "/v1/snapshot", tag: "cluster", mutation: true, long: true, status: http.StatusNoContent,
		summary: "Restore a portable snapshot", description: "Replaces tasks, jobs and workspaces, and adds the users, API tokens, secrets and all else that only the snapshot has, even if deleted since. " +
			"POST /v1/snapshot/preview lists the changes. The cluster keeps its identity and its nodes. " +
			"An Idempotency-Key has no effect here: if the outcome is unknown, look at the tasks before you restore again.",
		consumes: []string{octets}, maxBody: s.limits.MaxSnapshotBody,
		unwatched: true, // it may replace the caller's own token
		problems:  []string{client.CodeConflict, client.CodeUnavailable},
	}, s.restoreSnapshot)
}

// clusterInput reads the node's own view unless more is asked for: the status
// is what is looked at when there is no leader.
type clusterInput struct {
	Consistency string `query:"consistency" enum:"linearizable,stale" default:"stale" doc:"stale reads this node's local state and works without a leader; linearizable includes every acknowledged write"`
	MaxAge      string `query:"max_age" maxLength:"32" doc:"For stale reads: fail if the node's state may be older than this"`
	MinIndex    uint64 `query:"min_index" doc:"Wait until this node has applied at least this log index"`
	StateHash   bool   `query:"state_hash" doc:"Include the hash of the state at index; takes time with many tasks"`
}

func (s *server) getCluster(ctx context.Context, c *call, in *clusterInput) (*reply[*client.ClusterStatus], error) {
	var out reply[*client.ClusterStatus]
	if in.Consistency != "stale" || in.MinIndex > 0 || in.MaxAge != "" {
		fresh, err := s.barrier(ctx, ReadParams{Consistency: in.Consistency, MaxAge: in.MaxAge, MinIndex: in.MinIndex})
		if err != nil {
			return nil, err
		}
		out.Freshness = fresh
	}
	status, err := s.cfg.Backend.Cluster(ctx, in.StateHash)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's status: %w", err)
	}
	s.addProblems(ctx, c, status)
	out.Index, out.Body = max(out.Index, status.Index), status
	return &out, nil
}

type keyedInput struct{ Keyed }

func (s *server) transfer(ctx context.Context, c *call, _ *keyedInput) (*written, error) {
	ctx, cancel := context.WithTimeout(ctx, s.limits.ProposeTimeout)
	defer cancel()
	if err := s.cfg.Backend.TransferLeadership(ctx); err != nil {
		return nil, fmt.Errorf("transfer leadership: %w", err)
	}
	return nil, nil
}

// lateHeader begins the answer with the first byte, so that what fails before
// is answered with a problem.
type lateHeader struct{ w *response }

func (l lateHeader) Write(b []byte) (int, error) {
	if l.w.status == 0 {
		l.w.begin(octets)
	}
	return l.w.Write(b)
}

// electionWait is longer than an election takes if there is a quorum.
const electionWait = 1500 * time.Millisecond

// saveSnapshot writes what the cluster has or, without a leader, what this node has,
// with its age: that is all that is left when a majority is lost. A node that does not
// know its age may lack anything.
func (s *server) saveSnapshot(ctx context.Context, c *call, _ *struct{}) (*written, error) {
	wait := ctx
	if s.host.LeaderID() == "" {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeout(ctx, electionWait)
		defer cancel()
	}
	fresh, err := s.barrier(wait, ReadParams{})
	current := err == nil
	if err != nil {
		var known error
		if fresh, known = s.barrier(ctx, ReadParams{Consistency: "stale"}); known != nil || fresh.Age == "" {
			if s.host.LeaderID() == "" {
				return nil, newProblem(client.CodeUnavailable, "the cluster has no leader, and this node has had none since it started, so it cannot tell which of its log entries are committed").
					withReason(client.ReasonNoLeader)
			}
			return nil, fmt.Errorf("save a snapshot: %w", err)
		}
		c.w.Header().Set("Holdfast-Age", fresh.Age)
	}
	if err := s.cfg.Backend.SaveSnapshot(ctx, lateHeader{c.w}); err != nil {
		return nil, fmt.Errorf("save a snapshot: %w", err)
	}
	if current && s.host.Has(backups.Feature) {
		backups.Feature.Of(s.host).Record(ctx)
	}
	return nil, nil
}

func (s *server) restoreSnapshot(ctx context.Context, c *call, _ *keyedInput) (*written, error) {
	body := &idleReader{c: c, idle: s.limits.StreamIdle, now: s.cfg.Now}
	limited := http.MaxBytesReader(c.w, readCloser{body}, s.limits.MaxSnapshotBody)
	err := s.cfg.Backend.RestoreSnapshot(ctx, limited)
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, newProblem(client.CodeTooLarge, "the snapshot has more than %d bytes", large.Limit)
	}
	if errors.Is(err, ErrUnknownOutcome) {
		return nil, newProblem(client.CodeUnavailable, "the restore timed out and its outcome is unknown: check the cluster's tasks before you restore again").withEffect(effectUnknown)
	}
	if err != nil {
		return nil, fmt.Errorf("restore a snapshot: %w", err)
	}
	return nil, nil
}

// readCloser leaves closing to net/http.
type readCloser struct{ *idleReader }

func (readCloser) Close() error { return nil }
