package clusterapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"holdfast/client"
	"holdfast/node/api/internal/core"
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
		Summary: "Restore a portable snapshot", Description: "Replaces tasks, jobs and workspaces, and adds the users, API tokens, secrets and all else that only the snapshot has, even if deleted since. " +
			"POST /v1/snapshot/preview lists the changes. The cluster keeps its identity and its nodes. " +
			"With the header 'Prefer: return=representation', the status is 200, and a JSON body lists what was added. " +
			"An Idempotency-Key has no effect here: if the outcome is unknown, look at the tasks before you restore again.",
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

// RestoreParams are those of a restore and of its preview.
type RestoreParams struct {
	KeepRevoked bool `query:"keep_revoked" doc:"Do not revive the users, tokens, roles, role bindings and sign-in settings that this cluster has ended since the snapshot"`
	KeepEnded   bool `query:"keep_ended" doc:"Keep this cluster's results of the tasks and jobs that have ended since the snapshot, instead of running them again"`
}

// auditTarget names the options that are set.
func (p RestoreParams) auditTarget() string {
	var set []string
	if p.KeepRevoked {
		set = append(set, "keep_revoked=true")
	}
	if p.KeepEnded {
		set = append(set, "keep_ended=true")
	}
	return strings.Join(set, " ")
}

type restoreInput struct {
	core.Keyed
	RestoreParams
}

// restore returns no report for a Backend that gives none.
func (s *Routes) restore(ctx context.Context, c *core.Call, r io.Reader, params RestoreParams) (*client.RestoreReport, error) {
	if s.restorer != nil {
		return s.restorer.RestoreFor(ctx, c.Caller, r, client.RestoreOptions(params))
	}
	if params.KeepRevoked {
		return nil, problem.InvalidAt("query.keep_revoked", "is not supported by this server")
	}
	if params.KeepEnded {
		return nil, problem.InvalidAt("query.keep_ended", "is not supported by this server")
	}
	return nil, s.backend.RestoreSnapshot(ctx, r)
}

func (s *Routes) restoreSnapshot(ctx context.Context, c *core.Call, in *restoreInput) (*core.Written, error) {
	c.Target = in.auditTarget()
	body := c.IdleBody(s.limits.StreamIdle)
	limited := http.MaxBytesReader(c.W, io.NopCloser(body), s.limits.MaxSnapshotBody)
	report, err := s.restore(ctx, c, limited, in.RestoreParams)
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, problem.New(client.CodeTooLarge, "the snapshot has more than %d bytes", large.Limit)
	}
	if errors.Is(err, problem.ErrUnknownOutcome) {
		return nil, problem.New(client.CodeUnavailable, "the restore timed out and its outcome is unknown: check the cluster's tasks before you restore again").WithEffect(problem.EffectUnknown)
	}
	if err != nil {
		return nil, fmt.Errorf("restore a snapshot: %w", err)
	}
	if report != nil && c.R.Header.Get("Prefer") == client.PreferReport {
		c.W.Begin("application/json")
		_ = json.NewEncoder(c.W).Encode(report) // the restore has succeeded all the same
	}
	return nil, nil
}
