package nodetest

import (
	"testing"

	"holdfast/client"
	"holdfast/node"
)

// StartSuccessor is StartWorker for a worker that replaces the node with an ID.
func StartSuccessor(t testing.TB, server *Node, replaces string, configure ...func(*node.Config)) *Node {
	t.Helper()
	return startWorker(t, server, client.TokenRequest{Role: "worker", Replaces: replaces}, configure)
}
