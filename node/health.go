package node

import (
	"context"

	"holdfast/client"
	"holdfast/node/internal/health"
)

// connectHealth gives a server's metrics the cluster's status.
func (n *Node) connectHealth() {
	health.Feature.Of(n.features).Cluster = func(ctx context.Context) (*client.ClusterStatus, error) {
		return backend{n}.Cluster(ctx, false)
	}
}
