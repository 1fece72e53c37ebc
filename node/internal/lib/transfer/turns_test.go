package transfer

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/stall"
	"holdfast/node/internal/lib/rpc"
)

const chunkBytes = 1 << 20

// takeAll takes turns until one would have to wait.
func takeAll(n *Node, line Line, load rpc.Load) (releases []func()) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for range 1000 {
		release, err := n.Turn(ended, line, load)
		if err != nil {
			break
		}
		releases = append(releases, release)
	}
	return releases
}

// guards P10
func TestCrowdHoldsUpOnlyItsOwnKind(t *testing.T) {
	for name, c := range map[string]struct {
		line Line
		load rpc.Load
		want int
	}{
		"more of the same":    {Storing, rpc.Load{Namespace: "crowd", Bytes: chunkBytes}, 0},
		"another namespace":   {Storing, rpc.Load{Namespace: "other", Bytes: chunkBytes}, 2},
		"small ones":          {Storing, rpc.Load{Namespace: "crowd", Bytes: SmallBytes}, 48},
		"the other direction": {Fetching, rpc.Load{Namespace: "crowd", Bytes: chunkBytes}, 6},
		"repair":              {Copying, rpc.Load{Bytes: chunkBytes, Background: true}, 1},
	} {
		var n Node
		takeAll(&n, Storing, rpc.Load{Namespace: "crowd", Bytes: chunkBytes})
		if got := len(takeAll(&n, c.line, c.load)); got != c.want {
			t.Errorf("%s: %d turns, want %d", name, got, c.want)
		}
	}
}

func TestRepairSpeedsUpWhenUsersAreDone(t *testing.T) {
	var n Node
	for _, release := range takeAll(&n, Storing, rpc.Load{Bytes: chunkBytes}) {
		release()
	}
	if got := len(takeAll(&n, Copying, rpc.Load{Bytes: chunkBytes, Background: true})); got != backgroundTurns {
		t.Errorf("%d turns, want %d", got, backgroundTurns)
	}
}

func TestWaitingForATurnIsNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Node
		load := rpc.Load{Bytes: chunkBytes}
		held := takeAll(&n, Storing, load)
		time.AfterFunc(48*time.Hour, func() {
			if got := n.waiting.Load(); got != 1 {
				t.Errorf("%d transfers are counted as waiting", got)
			}
			held[0]()
		})
		ctx, cancel := stall.Watch(t.Context(), time.Second)
		defer cancel()
		if _, err := n.Turn(ctx, Storing, load); err != nil {
			t.Error(err)
		}
	})
}
