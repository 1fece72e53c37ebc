package clusterapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/problem"
)

func (s *Routes) registerCluster(server *core.Server) {
	core.Register(server, core.Operation{
		ID: "get-cluster", Method: http.MethodGet, Path: "/v1/cluster", Tag: "cluster",
		Summary: "Get the cluster's status", Description: "Returns the responding node's view of the cluster. Works without a leader.",
		Problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
	}, s.getCluster)
	core.Register(server, core.Operation{
		ID: "transfer-leadership", Method: http.MethodPost, Path: "/v1/cluster/transfer", Tag: "cluster", Mutation: true, Status: http.StatusNoContent,
		Summary: "Transfer leadership", Description: "An Idempotency-Key has no effect here.", Problems: []string{client.CodeConflict, client.CodeUnavailable},
	}, s.transfer)
	core.Register(server, core.Operation{
		ID: "save-snapshot", Method: http.MethodGet, Path: "/v1/snapshot", Tag: "cluster", Mutation: true, Long: true, Produces: core.Octets,
		Summary: "Save a portable snapshot",
		Description: "Returns the whole replicated state in plaintext, including the keyring, which decrypts every secret and stored file: encrypt it before you store it. " +
			"It has no file content. A partial response is not a valid snapshot. This request is audited.",
		Problems: []string{client.CodeUnavailable},
	}, s.saveSnapshot)
	core.Register(server, core.Operation{
		ID: "restore-snapshot", Method: http.MethodPost, Path: "/v1/snapshot", Tag: "cluster", Mutation: true, Long: true, Status: http.StatusNoContent,
		Summary: "Restore a portable snapshot", Description: "Gives a new cluster the snapshot's state, and holds its work until POST /v1/backup/take-over. " +
			"A cluster that has made the snapshot, or is in use, refuses with the reason cluster_in_use. POST /v1/snapshot/preview lists the changes. " +
			"With the header 'Prefer: return=representation', the status is 200, and a JSON body lists what was added. " +
			"Restoring the same snapshot again changes nothing.",
		Consumes: []string{core.Octets}, MaxBody: s.limits.MaxSnapshotBody,
		Unwatched: true, // it may replace the caller's own token
		Problems:  []string{client.CodeConflict, client.CodeUnavailable},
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

func (s *Routes) getCluster(ctx context.Context, c *core.Call, in *clusterInput) (*core.Reply[*client.ClusterStatus], error) {
	var out core.Reply[*client.ClusterStatus]
	if in.Consistency != "stale" || in.MinIndex > 0 || in.MaxAge != "" {
		fresh, err := s.Barrier(ctx, core.ReadParams{Consistency: in.Consistency, MaxAge: in.MaxAge, MinIndex: in.MinIndex})
		if err != nil {
			return nil, err
		}
		out.Freshness = fresh
	}
	status, err := s.backend.Cluster(ctx, in.StateHash)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's status: %w", err)
	}
	s.addProblems(ctx, c, status)
	if s.ephemeral != nil {
		status.Retiring = s.ephemeral.Retirements(ctx, s.seesCauses(c))
	}
	out.Index, out.Body = max(out.Index, status.Index), status
	return &out, nil
}

func (s *Routes) transfer(ctx context.Context, c *core.Call, _ *core.KeyedInput) (*core.Written, error) {
	ctx, cancel := context.WithTimeout(ctx, s.limits.ProposeTimeout)
	defer cancel()
	if err := s.backend.TransferLeadership(ctx); err != nil {
		return nil, fmt.Errorf("transfer leadership: %w", err)
	}
	return nil, nil
}

// lateHeader begins the answer with the first byte, so that what fails before
// is answered with a problem.
type lateHeader struct{ w *core.Response }

func (l lateHeader) Write(b []byte) (int, error) {
	if l.w.Status == 0 {
		l.w.Begin(core.Octets)
	}
	return l.w.Write(b)
}

// saveSnapshot writes what the cluster has or, without a leader, what this node has,
// with its age: that is all that is left when a majority is lost. A node that does not
// know its age may lack anything.
func (s *Routes) saveSnapshot(ctx context.Context, c *core.Call, _ *struct{}) (*core.Written, error) {
	wait := ctx
	if s.leaderID() == "" {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeout(ctx, core.ElectionWait)
		defer cancel()
	}
	fresh, err := s.Barrier(wait, core.ReadParams{})
	current := err == nil
	if err != nil {
		var known error
		if fresh, known = s.Barrier(ctx, core.ReadParams{Consistency: "stale"}); known != nil || fresh.Age == "" {
			if s.leaderID() == "" {
				return nil, problem.New(client.CodeUnavailable, "the cluster has no leader, and this node has had none since it started, so it cannot tell which of its log entries are committed").
					WithReason(client.ReasonNoLeader)
			}
			return nil, fmt.Errorf("save a snapshot: %w", err)
		}
		c.W.Header().Set("Holdfast-Age", fresh.Age)
	}
	if err := s.backend.SaveSnapshot(ctx, lateHeader{c.W}); err != nil {
		return nil, fmt.Errorf("save a snapshot: %w", err)
	}
	if current && s.backups != nil {
		s.backups.Record(ctx)
	}
	return nil, nil
}

func (s *Routes) restoreSnapshot(ctx context.Context, c *core.Call, _ *core.KeyedInput) (*core.Written, error) {
	body := c.IdleBody(s.limits.StreamIdle)
	limited := http.MaxBytesReader(c.W, io.NopCloser(body), s.limits.MaxSnapshotBody)
	report, err := s.backend.RestoreFor(ctx, c.Caller, limited)
	if inUse, ok := errors.AsType[*fsm.InUseError](err); ok {
		return nil, problem.New(client.CodeConflict, "%v", inUse).WithReason(client.ReasonClusterInUse)
	}
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, problem.New(client.CodeTooLarge, "the snapshot has more than %d bytes", large.Limit)
	}
	if errors.Is(err, problem.ErrUnknownOutcome) {
		return nil, problem.New(client.CodeUnavailable, "the restore timed out and its outcome is unknown: repeat it, which then only completes it").WithEffect(problem.EffectUnknown)
	}
	if err != nil {
		return nil, fmt.Errorf("restore a snapshot: %w", err)
	}
	if c.R.Header.Get("Prefer") == client.PreferReport {
		c.W.Begin("application/json")
		_ = json.NewEncoder(c.W).Encode(report) // the restore has succeeded all the same
	}
	return nil, nil
}
