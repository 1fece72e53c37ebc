package clusterapi

import (
	"context"
	"net/http"

	"holdfast/client"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/backups"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/integrity"
)

func (s *Routes) registerIntegrity() {
	core.Register(s.Server, core.Operation{
		ID: "get-integrity", Access: core.ForAuditor, Method: http.MethodGet, Path: "/v1/cluster/integrity", Tag: "cluster",
		Summary: "Get state-hash agreement and the last backup", Description: "Returns the responding server's view of the state hashes and backups. Works without a leader.",
	}, s.getIntegrity)
}

func (s *Routes) getIntegrity(context.Context, *core.Call, *struct{}) (*core.Reply[client.Integrity], error) {
	body := client.Integrity{State: integrity.Feature.Of(s.Host).Status(), Backup: backups.Feature.Of(s.Host).Status()}
	body.Backup.BorrowedChunks = blobs.Feature.Of(s.Host).Borrowed()
	return &core.Reply[client.Integrity]{Freshness: core.Freshness{Index: s.Host.State.Index()}, Body: body}, nil
}
