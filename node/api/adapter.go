package api

import (
	"context"
	"io"

	"holdfast/fsm"
	"holdfast/node/api/internal/clusterapi"
	"holdfast/node/api/internal/core"
	"holdfast/node/api/internal/taskapi"
)

// adapter is a Backend with the types of the internal packages. This package defines
// types of its own rather than aliases, since a released type may not change its package.
type adapter struct{ Backend }

func (a adapter) State() core.State { return a.Backend.State() }

func (a adapter) ReadBarrier(ctx context.Context, opts core.ReadOptions) (core.ReadInfo, error) {
	info, err := a.Backend.ReadBarrier(ctx, ReadOptions(opts))
	return core.ReadInfo(info), err
}

func (a adapter) Output(ctx context.Context, req taskapi.OutputRequest) (io.ReadCloser, taskapi.OutputInfo, error) {
	r, info, err := a.Backend.Output(ctx, OutputRequest(req))
	return r, taskapi.OutputInfo(info), err
}

func (a adapter) openLog(ctx context.Context, id fsm.TaskID, stderr bool) (io.ReadCloser, error) {
	r, _, err := a.Backend.Output(ctx, OutputRequest{Task: id, Stderr: stderr})
	return r, err
}

func (a adapter) Peers() map[fsm.NodeID]clusterapi.Peer {
	peers := map[fsm.NodeID]clusterapi.Peer{}
	for id, peer := range a.Backend.Peers() {
		peers[id] = clusterapi.Peer(peer)
	}
	return peers
}

func (a adapter) requireLevel(level uint32, what string) fsm.Result {
	return a.Backend.State().(*fsm.State).RequireLevel(level, what)
}
