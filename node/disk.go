package node

import (
	"fmt"
	"slices"
	"time"

	"holdfast/consensus"
)

// followerStall is how long a follower, or a voter that is alone, waits for one
// write of its log. It does no harm meanwhile, as long as others acknowledge; and
// nodes whose disks are one slow device would all end at the leader's limit, and
// lose their majority until somebody starts them again. Longer than any pause of
// a disk that works, and short enough that a voter with a dead one is noticed.
const followerStall = 30 * time.Second

// diskStalls hears of a write of the log that takes too long, again and again
// while it does, and says when that was enough.
func (n *Node) diskStalls(op string, elapsed time.Duration) (enough bool) {
	limit := time.Duration(n.cfg.StallLimit)
	if !n.replaceable() && elapsed < followerStall {
		if elapsed <= limit+limit/8 { // the first time
			n.log.Warn("the disk is stalled on a log write: this node is not ready until it completes, and will exit if it leads other voters", "write", op, "elapsed", elapsed, "ends_after", followerStall)
		}
		return false
	}
	n.abandon(fmt.Errorf("the disk has not finished a log write (%s) in %v: this node is exiting so that the cluster can continue; check the disk, then restart it", op, elapsed.Round(time.Millisecond)))
	return true
}

// stalled reports whether a write of the log takes too long just now.
func (n *Node) stalled() bool {
	return n.store.LongestWrite() > time.Duration(n.cfg.StallLimit)
}

// leads reports whether raft takes this node for the leader, in office or not.
func (n *Node) leads() bool {
	select {
	case <-n.grouped:
		return n.group.Leader().Self
	default:
		return false
	}
}

// replaceable reports whether this node leads and another voter could do so. A
// lone voter that ended would take the cluster with it, for a pause of its disk.
func (n *Node) replaceable() bool {
	return n.leads() && slices.ContainsFunc(n.group.Members(), func(m consensus.Member) bool { return m.Voter && m.ID != n.id })
}

// abandon gives up this node's office because its disk cannot be trusted.
func (n *Node) abandon(err error) {
	if s := n.health.Load(); s != nil {
		s.AnnounceExit(err) // before the connections are cut
	}
	select {
	case <-n.grouped:
		n.group.Abandon(err)
	default:
	}
	n.fail(err)
}
