package api

import (
	"context"
	"net/http"

	"holdfast/client"
	"holdfast/node/internal/netmon"
)

type networkInput struct {
	ReadParams      // accepted but unused: the results are not replicated
	Refresh    bool `query:"refresh" doc:"Check now instead of returning the monitor's latest results"`
}

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "get-network", access: forOperator, method: http.MethodGet, path: "/v1/network", tag: "cluster", long: true,
			summary:     "Get each node's checks of its peers and of outside services",
			description: "Returns each server's latest round of checks, or a new one with refresh=true.",
		}, func(ctx context.Context, _ *call, in *networkInput) (*reply[client.NetworkReport], error) {
			return &reply[client.NetworkReport]{Body: netmon.Feature.Of(s.host).Report(ctx, in.Refresh)}, nil
		})
	})
}
