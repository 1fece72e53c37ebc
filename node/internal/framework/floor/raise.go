package floor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/lib/rpc"
)

// surveyTimeout is what an absent node adds to an upgrade. It leaves a running worker
// behind NAT the time to find the new leader, which cannot call it before.
const surveyTimeout = 5 * time.Second

// Leader is what Raise needs of the node that leads.
type Leader struct {
	ID     string
	Voters []string
	Holds  bool // its feature level
	// Call calls Method on another node.
	Call   func(ctx context.Context, node string) (holds bool, err error)
	Commit func(ctx context.Context, kind fsm.CommandType, body any) error
}

// Raise brings the cluster to the floor, unless it is there. The state must be current, as it is
// once a term has begun. An error other than ErrCannotUpgrade may pass.
func (f *Floor) Raise(ctx context.Context, l Leader) error {
	if f.Reached() {
		return nil
	}
	if l.Holds {
		return heldBy("it")
	}
	upgraded, err := survey(ctx, l, f.state.Nodes())
	if err != nil {
		return err
	}
	// A voter that did not respond may be an old one, which would accept the command and then stop at it.
	votes := 0
	for _, id := range l.Voters {
		if upgraded[id] {
			votes++
		}
	}
	if 2*votes <= len(l.Voters) {
		return fmt.Errorf("only %d of %d voters have shown that they run this release", votes, len(l.Voters))
	}
	return l.Commit(ctx, fsm.CmdRaiseToFloor, fsm.SetFeatureLevel{Level: fsm.FloorLevel})
}

// heldBy refuses a hold, which would promise a downgrade: a release below the floor cannot follow CmdRaiseToFloor.
func heldBy(who string) error {
	return cannotUpgrade("%s has the file hold-feature-level, but there is no downgrade after an upgrade from below level %d: "+
		"delete that file, or first upgrade to 0.14.0", who, fsm.FloorLevel)
}

// survey returns the nodes that have Method. It ends at the first one that lacks it, or holds the level.
func survey(ctx context.Context, l Leader, nodes []fsm.NodeView) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	var mu sync.Mutex
	upgraded := map[string]bool{l.ID: true}
	var refusal error
	var calls sync.WaitGroup
	for _, node := range nodes {
		id := string(node.ID)
		if id == l.ID || node.Removed || !node.Registered {
			continue
		}
		calls.Go(func() {
			var holds, lacksMethod bool
			err := poll.Pace{Min: 50 * time.Millisecond, Max: 500 * time.Millisecond}.Until(ctx, func() (err error) {
				// A dial to a worker behind NAT only ends with its context, while the worker may have connected meanwhile.
				ctx, cancel := context.WithTimeout(ctx, surveyTimeout/3)
				defer cancel()
				holds, err = l.Call(ctx, id)
				refused, ok := errors.AsType[*rpc.Error](err)
				lacksMethod = ok && refused.Code == rpc.CodeNotFound
				if lacksMethod {
					return nil
				}
				return err
			})
			mu.Lock()
			defer mu.Unlock()
			switch name := "node " + cmp.Or(node.Name, id); {
			case lacksMethod:
				refusal = olderNodes(name + " runs")
				cancel()
			case holds:
				refusal = cmp.Or(refusal, heldBy(name))
				cancel()
			}
			upgraded[id] = err == nil
		})
	}
	calls.Wait()
	return upgraded, refusal
}
