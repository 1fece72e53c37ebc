package transfer

import (
	"context"
	"math"
	"runtime"
	"sync"

	"holdfast/internal/stall"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
)

const (
	// SmallBytes is the largest transfer that never waits behind a larger one.
	SmallBytes = 256 << 10

	smallTurns = 64
	// servingTurns leaves most of a server to others while one slow worker holds all its turns.
	servingTurns = 24
	// backgroundTurns hides the latency of one server and one fsync.
	backgroundTurns = 3
)

// Line is a kind of transfer whose number is bounded.
type Line struct {
	name       string
	largeTurns int64 // of which a namespace that is alone gets three quarters
}

// A lone namespace gets six turns in these: two for each of three servers, so that one
// chunk is on the link while the other is being replicated.
var (
	Fetching = Line{"fetching", 8} // for this node's attempts
	Storing  = Line{"storing", 8}  // likewise
	Copying  = Line{"copying", 8}  // of chunks that this server lacks
)

// Computing is for hashing and decrypting content that is already on the node. A crowd of
// goroutines that did so at once would keep the one that renews the lease from running.
var Computing = Line{"computing", int64(min(runtime.GOMAXPROCS(0)+2, 16))}

// ToVoter is the Line of the copies that this server writes to a voter.
func ToVoter(id string) Line { return Line{"to " + id, 5} }

type lanes struct{ small, large, background *share.Pool }

func (l Line) newLanes() *lanes {
	return &lanes{
		small:      share.NewPool("small transfers", smallTurns),
		large:      share.NewPool("large transfers", l.largeTurns),
		background: share.NewPool("background transfers", backgroundTurns),
	}
}

// Turn waits until a transfer may begin, or ctx ends. It takes a free turn even after that.
// release may be called more than once.
func (n *Node) Turn(ctx context.Context, line Line, load rpc.Load) (release func(), err error) {
	if load.Bytes <= 0 {
		return func() {}, nil
	}
	lanes := entry(&n.lines, line, line.newLanes)
	claim := share.Claim{Namespace: load.Namespace}
	switch {
	case load.Background && n.users.Load() > 0:
		// It goes on, one chunk at a time: a busy cluster needs its copies too.
		return n.take(ctx, lanes.background, share.Claim{Amount: backgroundTurns})
	case load.Background:
		return n.take(ctx, lanes.background, share.Claim{})
	case load.Bytes <= SmallBytes:
		return n.take(ctx, lanes.small, claim)
	}
	giveBack, err := n.take(ctx, lanes.large, claim)
	if err != nil {
		return nil, err
	}
	n.users.Add(1)
	return sync.OnceFunc(func() {
		n.users.Add(-1)
		giveBack()
	}), nil
}

func (n *Node) take(ctx context.Context, lane *share.Pool, claim share.Claim) (release func(), err error) {
	defer stall.Pause(ctx)()
	n.waiting.Add(1)
	defer n.waiting.Add(-1)
	return lane.Take(ctx, claim, math.MaxInt64)
}
