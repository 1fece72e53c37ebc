package node

import (
	"slices"
	"time"

	"holdfast/node/internal/framework/feature"
	"holdfast/node/worker"
)

// This file keeps the memory of all sandboxes together in line with the node's offer. Beyond the offer the node stops
// workspaces, and beyond the limit the kernel kills. So a lower offer applies only once the earlier work has ended.

// lowerEvery is how often a node looks whether it can apply a lower offer.
const lowerEvery = time.Second

// sandboxLimit returns the memory of all sandboxes together. Workspaces are stopped beyond
// the offer, and the rest gives the node time for that before the kernel kills. By default
// it is half of the eighth that is not offered; a small offer gets more if the host has it.
func sandboxLimit(offer, host int64) int64 {
	const smallHeadroom = 256 << 20
	return offer + max(offer/14, min(smallHeadroom, (host-offer)/2))
}

// publishOffer gives the features the current offer, but never less memory than before. The caller holds n.reloading, or starts the node.
func (n *Node) publishOffer() {
	o, published := n.offer.Load(), n.features.Offer()
	published.Outbound, published.CheckAccountGroups = o.dialer, o.cfg.Sandbox.AccountCheckGroups
	published.Namespaces = o.cfg.Namespaces
	if o.capacity.MemoryBytes > published.MemoryBytes {
		n.limitSandboxes(&published)
	}
	n.features.SetOffer(published)
	if lower := o.capacity.MemoryBytes; lower > 0 && lower < published.MemoryBytes {
		earlier := n.worker.Runs()
		n.work.Go(func() { n.lowerMemory(o, earlier) })
	}
}

// lowerMemory applies an offer once some attempts have ended, unless another reload comes first.
func (n *Node) lowerMemory(o *offer, earlier []worker.Run) {
	isEarlier := func(run worker.Run) bool {
		return slices.ContainsFunc(earlier, func(other worker.Run) bool { return other.Key == run.Key })
	}
	for n.offer.Load() == o {
		if !slices.ContainsFunc(n.worker.Runs(), isEarlier) && n.sandboxMemory() <= o.capacity.MemoryBytes {
			break
		}
		select {
		case <-time.After(lowerEvery):
		case <-n.ctx.Done():
			return
		}
	}
	n.reloading.Lock()
	defer n.reloading.Unlock()
	if n.offer.Load() == o {
		published := n.features.Offer()
		n.limitSandboxes(&published)
		n.features.SetOffer(published)
	}
}

// limitSandboxes applies the current offer's memory, and records that in published.
func (n *Node) limitSandboxes(published *feature.Offer) {
	o := n.offer.Load()
	published.MemoryBytes = o.capacity.MemoryBytes
	if n.sandbox == nil {
		return
	}
	_, host, _ := ownLimits() // a guess will do
	published.SandboxLimitBytes = sandboxLimit(published.MemoryBytes, lessReserve(host, o.cfg.ReservedMemoryBytes))
	if err := n.sandbox.LimitMemory(published.SandboxLimitBytes); err != nil {
		n.log.Warn("only the node's own checks bound the memory of all workspaces together", "error", err)
	}
}
