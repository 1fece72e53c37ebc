package floor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/rpc"
)

// Method goes to any node: none -> whether it holds the feature level. Releases before 0.14.0 lack it, so a node that
// has it knows level 14. A higher floor needs another question.
const Method = "floor"

// ErrCannotUpgrade stops a node that must not raise the level, or cannot run beside the others.
var ErrCannotUpgrade = errors.New("this node cannot upgrade")

func cannotUpgrade(format string, args ...any) error {
	return fmt.Errorf("%w: %s. Its data still opens with its previous binary. See docs/operate/upgrades.md#from-an-older-release",
		ErrCannotUpgrade, fmt.Sprintf(format, args...))
}

func olderNodes(who string) error {
	return cannotUpgrade("%s an earlier release, and the cluster is below feature level %d: stop all nodes, then upgrade them", who, fsm.FloorLevel)
}

// Floor records whether a node knows that its cluster has reached the floor.
type Floor struct {
	state   *fsm.State
	worker  bool // has no state of its own, and takes the leader's word
	reached chan struct{}
	reach   func()
}

// New returns the Floor of a server, which serves once its own state has reached the floor.
func New(state *fsm.State) *Floor {
	reached := make(chan struct{})
	return &Floor{state: state, reached: reached, reach: sync.OnceFunc(func() { close(reached) })}
}

// ForWorker returns the Floor of a worker-only node.
func ForWorker() *Floor {
	f := New(fsm.New(fsm.Limits{}))
	f.worker = true
	return f
}

// Observe must be called when the state's level may have changed. It does not block.
func (f *Floor) Observe() {
	if f.state.Level() >= fsm.FloorLevel {
		f.reach()
	}
}

// Reached reports whether the node may serve. Once true, it stays true.
func (f *Floor) Reached() bool {
	f.Observe() // a reader may see the state before the apply goroutine has told of it
	select {
	case <-f.reached:
		return true
	default:
		return false
	}
}

// Wait reports whether the node may serve before ctx ends.
func (f *Floor) Wait(ctx context.Context) bool {
	select {
	case <-f.reached:
		return true
	case <-ctx.Done():
		return false
	}
}

// Confirm asks the leader whether the cluster has reached the floor, and returns nil if it has.
// register must register this node with a feature level and without capacity. That is the one question
// about the level which a leader of every release responds to: it refuses a node below the cluster's level.
func (f *Floor) Confirm(register func(level uint32) error) error {
	if f.Reached() {
		return nil
	}
	err := register(fsm.FloorLevel - 1)
	if err == nil {
		return olderNodes("the leader runs")
	}
	if refused, ok := errors.AsType[*rpc.Error](err); ok && refused.Code == rpc.CodeTooOld {
		if f.worker {
			f.reach()
		}
		return nil
	}
	return err
}

// Reason says why the node does not serve. It is empty if it does, or has no state yet.
func (f *Floor) Reason() string {
	cluster, known := f.state.Cluster()
	if !known || f.Reached() {
		return ""
	}
	return fmt.Sprintf("the cluster is at feature level %d, and this release serves from level %d: start most of the servers with this release, and stop every older node",
		cluster.FeatureLevel, fsm.FloorLevel)
}

// openActions explain a node's state, or rescue the data of a server that is alone.
var openActions = []string{"get-health", "get-ready", "get-settled", "get-metrics", "get-cluster", "save-backup", "get-backup-chunk"}

// CheckAction refuses a client's request that the node cannot serve yet.
func (f *Floor) CheckAction(action string) error {
	if f.Reached() || slices.Contains(openActions, action) {
		return nil
	}
	if reason := f.Reason(); reason != "" {
		return pipeline.Errorf(client.CodeUnavailable, "%s; %s", reason, client.NothingChanged)
	}
	return pipeline.ErrNoLeader
}

// OpenMethods are the prefixes of the methods that a server always serves to other nodes.
var OpenMethods = []string{
	// To keep the Raft group going, also while an earlier release has followers and workers in it.
	Method, "forward", "read_index", "members", "probe-leader", "clock.read", "roster", "renew", "identity.", "witness",
	// It checks the level itself, once the state is current.
	"register",
	// For openActions.
	"not-ready", "health.report", "blobs.census", "blobs.has", "blobs.holds", "blobs.read",
}

// CheckMethod refuses another node's call that this server cannot serve yet.
func (f *Floor) CheckMethod(method string) *rpc.Error {
	if f.Reached() || slices.ContainsFunc(OpenMethods, func(prefix string) bool { return strings.HasPrefix(method, prefix) }) {
		return nil
	}
	return rpc.Errorf(rpc.CodeUnavailable, "this server does not know yet that the cluster has reached feature level %d", fsm.FloorLevel)
}
