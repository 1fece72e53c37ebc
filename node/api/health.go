package api

import (
	"context"

	"holdfast/client"
	"holdfast/fsm"
	clusterhealth "holdfast/node/internal/health"
	"holdfast/node/internal/pipeline"
)

// addProblems completes a status, without showing what the caller could not read elsewhere.
func (s *server) addProblems(ctx context.Context, c *call, status *client.ClusterStatus) {
	if !s.host.Has(clusterhealth.Feature) {
		return
	}
	holds := func(action string, r pipeline.Resource) bool { return s.pipe.Check(c.Caller, action, r) == nil }
	clusterhealth.Feature.Of(s.host).Complete(ctx, status, clusterhealth.Viewer{
		Causes:    holds("get-network", pipeline.Resource{}) || holds("get-integrity", pipeline.Resource{}),
		Workspace: func(w fsm.Workspace) bool { return holds("list-workspaces", workspaceResource(w)) },
	})
}
