package node

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/jpillora/backoff"

	"holdfast/client"
	"holdfast/client/units"
	"holdfast/consensus"
	"holdfast/fsm"
	"holdfast/node/internal/security/events"
	"holdfast/node/rpc"
)

const (
	// methodDisk goes to the leader: fsm.NodeDisk -> none.
	methodDisk = "disk"

	diskPoll    = 2 * time.Second
	diskMinGap  = 100 * time.Millisecond // between two measurements, however many writes are refused
	diskResend  = time.Minute            // without a change, for a new leader or feature level
	diskRealert = time.Hour
)

// watchDisk keeps caches out of the space that the node needs, and tells the leader
// what is left of the disk and of the host's memory.
func (n *Node) watchDisk(ctx context.Context) {
	var told fsm.NodeDisk
	var resendAt time.Time
	retries := backoff.Backoff{Min: diskMinGap, Max: diskResend}
	for {
		pause := diskPoll
		if u, ok := n.disk.Measure(); ok {
			d := fsm.NodeDisk{Node: fsm.NodeID(n.id), TotalBytes: u.TotalBytes, FreeBytes: u.FreeBytes, TaskBytes: u.TaskBytes, Low: u.Low, Full: u.Full}
			d.TakenMemoryBytes = takenToReport(told.TakenMemoryBytes, n.takenMemory(), n.offer.Load().capacity.MemoryBytes)
			changed := diskChanged(told, d)
			if changed {
				retries.Reset()
			}
			if changed || time.Now().After(resendAt) {
				resend := diskResend
				if err := n.reportDisk(ctx, d); err != nil {
					resend = retries.Duration()
				}
				told = d
				resendAt = time.Now().Add(resend)
				pause = min(pause, resend)
			}
		}
		select {
		case <-time.After(pause):
		case <-n.disk.Refused():
			time.Sleep(diskMinGap)
		case <-ctx.Done():
			return
		}
	}
}

// diskChanged reports whether a difference is worth a Raft entry.
func diskChanged(a, b fsm.NodeDisk) bool {
	far := func(x, y int64) bool { return max(x-y, y-x) > max(4<<20, min(x, y)/20) }
	return a.Node != b.Node || a.Low != b.Low || a.Full != b.Full || a.TakenMemoryBytes != b.TakenMemoryBytes ||
		far(a.TaskBytes, b.TaskBytes) || far(a.FreeBytes, b.FreeBytes)
}

func (n *Node) reportDisk(ctx context.Context, d fsm.NodeDisk) error {
	ctx, cancel := context.WithTimeout(ctx, registerPatience)
	defer cancel()
	if n.workerOnly() {
		return n.callLeader(ctx, methodDisk, d, nil)
	}
	return n.atLeader(ctx, methodDisk, d, func(ctx context.Context) error { return n.recordDisk(ctx, d) })
}

func (n *Node) answerDisk(ctx context.Context, peer string, body []byte) (any, error) {
	var d fsm.NodeDisk
	if err := rpc.Decode(body, &d); err != nil {
		return nil, rpc.Errorf(rpc.CodeInvalid, "disk report of node %s: %v", peer, err)
	}
	if !n.group.Leader().Self {
		return nil, n.leaderError(&consensus.NotLeaderError{})
	}
	d.Node = fsm.NodeID(peer)
	return nil, n.leaderError(n.recordDisk(ctx, d))
}

// recordDisk is the leader's part.
func (n *Node) recordDisk(ctx context.Context, d fsm.NodeDisk) error {
	if d.Low && n.diskAlerts.due(d, n.now()) {
		v, _ := n.state.Node(d.Node)
		detail := fmt.Sprintf("%s of %s free", units.FormatSize(d.FreeBytes), units.FormatSize(d.TotalBytes))
		if d.Full {
			detail = "the disk is full"
		}
		events.Feature.Of(n.features).Emit(client.Event{
			Type: "disk.low", Severity: client.SeverityWarning, Principal: "node:" + string(d.Node), Target: cmp.Or(v.Name, string(d.Node)), Detail: detail,
		})
	}
	if err := n.state.RequireLevel(fsm.NodeDisks.Level, "counting disk space").Err(); err != nil {
		return err
	}
	if n.state.RequireLevel(fsm.TakenMemoryLevel, "").Code != fsm.OK {
		d.TakenMemoryBytes = 0
	}
	if old, _ := fsm.NodeDisks.Get(n.state, string(d.Node)); !diskChanged(old, d) {
		return nil
	}
	return n.leader.Commit(ctx, fsm.CmdSetNodeDisk, d)
}

// diskAlerts limits the events about a node to one for a low and one for a full disk
// in each diskRealert.
type diskAlerts struct {
	mu   sync.Mutex
	last map[fsm.NodeDisk]time.Time // by Node and Full
}

func (a *diskAlerts) due(d fsm.NodeDisk, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	key := fsm.NodeDisk{Node: d.Node, Full: d.Full}
	if now.Sub(a.last[key]) < diskRealert {
		return false
	}
	if a.last == nil {
		a.last = map[fsm.NodeDisk]time.Time{}
	}
	a.last[key] = now
	return true
}
