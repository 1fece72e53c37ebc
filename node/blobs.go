package node

import (
	"context"
	"errors"
	"io"
	"io/fs"

	"holdfast/fsm"
	"holdfast/node/api"
	"holdfast/node/internal/storage/backups"
	"holdfast/node/internal/storage/blobs"
)

// connectBlobs gives a server's blob store the voters and the workers' logs, and its backups the log's progress.
func (n *Node) connectBlobs() {
	store := blobs.Feature.Of(n.features)
	store.SweepEvery = n.cfg.SweepEvery
	store.Voters = func() (ids []string) {
		for _, m := range n.group.Members() {
			if m.Voter {
				ids = append(ids, m.ID)
			}
		}
		return ids
	}
	store.Members = n.membersFromLeader
	store.ReadLog = func(ctx context.Context, task *fsm.TaskView, stderr bool) (io.ReadCloser, error) {
		r, _, err := backend{n}.Output(ctx, api.OutputRequest{Task: task.ID, Attempt: task.Attempt, Stderr: stderr})
		if errors.Is(err, api.ErrNotFound) {
			err = fs.ErrNotExist
		}
		return r, err
	}
	n.blobs.Store(store)
	backups.Feature.Of(n.features).Replaying = n.group.Replaying
}

// mayDemote keeps autopilot from demoting a dead voter before the others have
// copied what they can.
func (n *Node) mayDemote(ctx context.Context, id string) error {
	store := n.blobs.Load()
	if store == nil {
		return errors.New("this node is still starting")
	}
	return store.MayDemote(ctx, id)
}

// replicatedOutput opens the replicated copy of a log, or returns nil.
func (n *Node) replicatedOutput(ctx context.Context, task *fsm.TaskView, q api.OutputRequest) (io.Reader, error) {
	if q.Files {
		return nil, nil
	}
	store := blobs.Feature.Of(n.features)
	if q.Attempt == task.Attempt {
		if r, err := store.OpenLog(ctx, task, q.Stderr, q.Offset); r != nil || err != nil {
			return r, err
		}
	}
	return store.OpenEarlierLog(ctx, task, q.Attempt, q.Stderr, q.Offset)
}
