package api

import (
	"context"
	"net/http"

	"holdfast/client"
	"holdfast/node/internal/backups"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/integrity"
)

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "get-integrity", access: forAuditor, method: http.MethodGet, path: "/v1/cluster/integrity", tag: "cluster",
			summary: "Get state-hash agreement and the last backup", description: "Returns the responding server's view of the state hashes and backups. Works without a leader.",
		}, s.getIntegrity)
	})
}

func (s *server) getIntegrity(context.Context, *call, *struct{}) (*reply[client.Integrity], error) {
	body := client.Integrity{State: integrity.Feature.Of(s.host).Status(), Backup: backups.Feature.Of(s.host).Status()}
	body.Backup.BorrowedChunks = blobs.Feature.Of(s.host).Borrowed()
	return &reply[client.Integrity]{Freshness{Index: s.host.State.Index()}, body}, nil
}
