package attempt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/framework/worker/protocol"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/lib/rpc"
)

const (
	// methodTerms goes from a server to a node: []worker.Terms -> worker.TermsCheck.
	methodTerms = "status.terms"
	// termsTimeout outlasts a worker's search for a new leader, and is well below a client's timeout.
	termsTimeout = 5 * time.Second
	// maxTermsCalls bounds the nodes that one update asks at a time.
	maxTermsCalls = 64
	maxNamedTasks = 5
)

var termsPace = poll.Pace{Min: 20 * time.Millisecond, Max: 250 * time.Millisecond}

func serveTerms(h *feature.Host) {
	h.RPC.Handle(methodTerms, func(_ context.Context, _ string, body []byte) (any, error) {
		var wanted []worker.Terms
		if err := rpc.Decode(body, &wanted); err != nil {
			return nil, err
		}
		return h.CheckTerms(wanted), nil
	})
}

// ConfirmUpdate follows a committed change of some tasks' timeout or tolerance, which this node has
// applied. It returns nil once the workers of those that run enforce it.
func ConfirmUpdate(ctx context.Context, h *feature.Host, tasks []fsm.TaskID) *problem.Error {
	byNode := map[fsm.NodeID][]protocol.Key{}
	for _, id := range tasks {
		if t, found := h.State.Task(id); found && t.State == fsm.Running {
			byNode[t.Node] = append(byNode[t.Node], protocol.Key{Task: id, Attempt: t.Attempt})
			for _, member := range t.Members[min(1, len(t.Members)):] {
				byNode[member.Node] = append(byNode[member.Node], protocol.Key{Task: member.Task, Attempt: 1})
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, termsTimeout)
	defer cancel()
	var mu sync.Mutex
	var pending, tooLate []string
	var calls errgroup.Group
	calls.SetLimit(maxTermsCalls)
	for node, keys := range byNode {
		calls.Go(func() error {
			check := awaitTerms(ctx, h, node, keys)
			mu.Lock()
			defer mu.Unlock()
			for _, id := range check.Pending {
				pending = append(pending, fmt.Sprintf("%s on %s", id, display.NodeName(h.State, node)))
			}
			for _, id := range check.TooLate {
				tooLate = append(tooLate, id.String())
			}
			return nil
		})
	}
	_ = calls.Wait() // none fails
	var faults []string
	if len(pending) > 0 {
		faults = append(faults, "has not reached the worker of "+nameTasks(pending)+
			". The old timeout and tolerance apply until that node is back: repeat the update to check")
	}
	if len(tooLate) > 0 {
		faults = append(faults, "came too late for "+nameTasks(tooLate)+", where the old timeout has stopped the command")
	}
	if len(faults) == 0 {
		return nil
	}
	return problem.New(client.CodeConflict, "the update is stored, but it %s", strings.Join(faults, ". It also ")).WithEffect(problem.EffectOK)
}

func nameTasks(names []string) string {
	slices.Sort(names)
	if more := len(names) - maxNamedTasks; more > 0 {
		return fmt.Sprintf("%s and %d more tasks", strings.Join(names[:maxNamedTasks], ", "), more)
	}
	return strings.Join(names, ", ")
}

var errTermsPending = errors.New("the worker has not confirmed the update")

// awaitTerms asks a node until none of some attempts is pending, or ctx ends.
func awaitTerms(ctx context.Context, h *feature.Host, node fsm.NodeID, keys []protocol.Key) (check worker.TermsCheck) {
	_ = termsPace.Until(ctx, func() error { // the last check is the result
		if check = checkTerms(ctx, h, node, keys); len(check.Pending) > 0 {
			return errTermsPending
		}
		return nil
	})
	return check
}

func checkTerms(ctx context.Context, h *feature.Host, node fsm.NodeID, keys []protocol.Key) (check worker.TermsCheck) {
	var wanted []worker.Terms
	for _, key := range keys {
		if t, found := h.State.Task(key.Task); found && t.State == fsm.Running && t.Attempt == key.Attempt {
			wanted = append(wanted, worker.Terms{Key: key, RunTimeout: t.Shape.RunTimeout, Tolerance: h.State.ToleranceOf(t).Least})
		}
	}
	if len(wanted) > 0 {
		check = askTerms(ctx, h, node, wanted)
	}
	for _, key := range keys { // only now, because a worker forgets an attempt once it is reported
		if t, found := h.State.Task(key.Task); found && timedOutEarly(t, key.Attempt) && !slices.Contains(check.TooLate, key.Task) {
			check.TooLate = append(check.TooLate, key.Task)
		}
	}
	return check
}

func askTerms(ctx context.Context, h *feature.Host, node fsm.NodeID, wanted []worker.Terms) (check worker.TermsCheck) {
	if string(node) == h.NodeID {
		return h.CheckTerms(wanted)
	}
	if err := h.Peers.Call(ctx, string(node), methodTerms, wanted, &check); err == nil {
		return check
	}
	var silent worker.TermsCheck
	for _, terms := range wanted {
		silent.Pending = append(silent.Pending, terms.Key.Task)
	}
	return silent
}

// timedOutEarly reports whether an attempt has been reported as stopped by a shorter timeout than its task has now.
func timedOutEarly(t *fsm.TaskView, attempt uint32) bool {
	var end fsm.PastOutcome
	if at := slices.IndexFunc(t.Past, func(a fsm.PastAttempt) bool { return a.Attempt == attempt }); at >= 0 {
		end = t.Past[at].Result
	} else if t.State.Terminal() && t.Attempt == attempt && t.Result != nil {
		end = t.Result.Outcome()
	}
	return end.Reason == fsm.EndTimeout && end.WallTime-end.SetupTime-end.StoreTime < t.Shape.RunTimeout-time.Second
}
