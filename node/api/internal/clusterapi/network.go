package clusterapi

import (
	"context"
	"net/http"

	"holdfast/client"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/netmon"
)

type networkInput struct {
	core.ReadParams      // accepted but unused: the results are not replicated
	Refresh         bool `query:"refresh" doc:"Check now instead of returning the monitor's latest results"`
}

func (s *Routes) registerNetwork() {
	core.Register(s.Server, core.Operation{
		ID: "get-network", Access: core.ForOperator, Method: http.MethodGet, Path: "/v1/network", Tag: "cluster", Long: true,
		Summary:     "Get each node's checks of its peers and of outside services",
		Description: "Returns each server's latest round of checks, or a new one with refresh=true.",
	}, func(ctx context.Context, _ *core.Call, in *networkInput) (*core.Reply[client.NetworkReport], error) {
		return &core.Reply[client.NetworkReport]{Body: netmon.Feature.Of(s.Host).Report(ctx, in.Refresh)}, nil
	})
}
