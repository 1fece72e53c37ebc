package node

import (
	"fmt"
	"time"

	"holdfast/node/internal/lib/outbound"
	"holdfast/node/policy"
	"holdfast/node/worker"
)

// offer is what a node makes of the keys that it can reload. It never changes: a reload replaces it.
type offer struct {
	cfg      Config
	host     *policy.Host // what of this machine's files tasks may have
	capacity worker.Capacity
	dialer   *outbound.Dialer
}

func (n *Node) newOffer(cfg Config) (_ *offer, err error) {
	o := &offer{cfg: cfg, capacity: capacityOf(&cfg, n.log)}
	if o.host, err = policy.NewHost(cfg.Sandbox.Paths, cfg.Data); err != nil {
		return nil, fmt.Errorf("sandbox.paths: %w", err)
	}
	if err := cfg.Sandbox.offerAccounts(o.host); err != nil {
		return nil, err
	}
	o.dialer, err = cfg.Sandbox.dialer()
	return o, err
}

// stopTimes returns how long a stopping node lets tasks finish, and its stop_limit.
func (n *Node) stopTimes() (drain, limit time.Duration) {
	cfg := n.offer.Load().cfg
	if n.ephemeral {
		cfg.Drain = cfg.drainWithinNotice()
	}
	return time.Duration(cfg.Drain), time.Duration(cfg.StopLimit)
}
