package node

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/client/poll"
	"holdfast/node/internal/lib/rollcall"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/rpc"
)

const (
	// methodNotReady goes to any server: none -> the reasons of its /readyz.
	methodNotReady = "not-ready"
	// rollCallTimeout is what a dead voter adds to a probe.
	rollCallTimeout = 700 * time.Millisecond
)

// settling is the state of the probe /settledz.
type settling struct {
	calls   coalescer[rollcall.Roll] // anyone may probe, so one runs at a time
	done    atomic.Bool              // this server has settled since it started
	copying atomic.Bool              // the copying mark exists
}

// callRoll returns the leader's view of the servers, in which a voter is healthy only if it has also
// just said that it is ready. The leader takes seconds to miss one, and a replacement can start sooner.
func (n *Node) callRoll(ctx context.Context) (rollcall.Roll, error) {
	roll := rollcall.Roll{Members: n.membersFromLeader(ctx)}
	short, cancel := context.WithTimeout(ctx, rollCallTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for i, m := range roll.Members {
		if m.Voter && m.Healthy && m.ID != n.id {
			calls.Go(func() { roll.Members[i].Healthy = n.peerIsReady(short, m.ID) })
		}
	}
	if !n.settling.done.Load() && n.mayShrink() {
		roll.Peers = n.comparePeers(short)
	}
	calls.Wait()
	roll.Files = blobs.Feature.Of(n.features).Redundancy(ctx, roll.Members)
	return roll, nil
}

func (n *Node) peerIsReady(ctx context.Context, id string) bool {
	var reasons []string
	err := n.rpc.Call(ctx, id, methodNotReady, nil, &reasons)
	if remote, ok := errors.AsType[*rpc.Error](err); ok {
		return remote.Code == rpc.CodeNotFound // an older release, which is at least running
	}
	return err == nil && len(reasons) == 0
}

// Unsettled implements clusterapi.Settler.
func (b backend) Unsettled(ctx context.Context, onlyThisServer bool) []string {
	n := b.n
	why := b.NotReady()
	if len(why) > 0 || onlyThisServer && n.settling.done.Load() {
		return why
	}
	roll, err := n.settling.calls.read(ctx)
	if err != nil {
		return []string{"the other servers did not respond in time"}
	}
	if !onlyThisServer {
		return roll.ClusterUnsettled()
	}
	why = roll.ServerUnsettled(n.id, n.settling.copying.Load())
	if len(why) == 0 {
		n.settling.done.Store(true)
	}
	return why
}

// copyingMark exists from a server's joining until it has first held its copies of the stored
// files. It tells a new voter, which must copy them to be settled, from one that restarts.
func (f folder) copyingMark() string { return f.path("copying-files") }

// awaitFirstCopies removes the copying mark. A replica keeps it, since it needs no copies yet.
func (n *Node) awaitFirstCopies() {
	if !n.settling.copying.Load() {
		return
	}
	err := poll.Pace{Min: 100 * time.Millisecond, Max: time.Second}.Until(n.ctx, func() error {
		if !memberByID(n.group.Members(), n.id).Voter {
			return errors.New("this server has no vote")
		}
		return blobs.Feature.Of(n.features).AwaitOwnCopies(n.ctx)
	})
	if err != nil {
		return // the node is stopping
	}
	n.settling.copying.Store(false)
	if err := os.Remove(n.folder.copyingMark()); err != nil {
		n.log.Warn("could not record that this server holds its files; the next start checks them again", "error", err)
	}
}
