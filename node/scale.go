package node

import "holdfast/node/internal/lib/share"

// The bounds of a small node, which scale multiplies.
const (
	baseStreams      = 512 // of a connection from another node
	baseLongRequests = 4096
)

// scale sizes the node's bounds by its offer or, on a server that runs no tasks, by its host's memory.
func (n *Node) scale() int64 {
	memory := n.offer.Load().capacity.MemoryBytes
	if memory == 0 {
		_, memory, _ = ownLimits() // it falls back to little memory
	}
	return share.Scale(memory)
}
