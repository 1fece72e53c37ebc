package core

import (
	"context"
	"time"

	"holdfast/fsm"
)

// Backend is what every resource needs of api.Backend, which describes the methods.
type Backend interface {
	State() State
	Propose(ctx context.Context, cmd []byte) (fsm.Result, uint64, error)
	ReadBarrier(ctx context.Context, opts ReadOptions) (ReadInfo, error)
	NotReady() []string
}

// State is what the API reads of an *fsm.State.
type State interface {
	Index() uint64
	Task(id fsm.TaskID) (*fsm.TaskView, bool)
	List(f fsm.Filter) []*fsm.TaskView
	Nodes() []fsm.NodeView
	Node(id fsm.NodeID) (fsm.NodeView, bool)
	Tokens() []fsm.TokenView
	TokenByID(id string) (fsm.TokenView, bool)
	Policy() string
}

// ReadOptions say how fresh a read must be.
type ReadOptions struct {
	Stale    bool          // else linearizable
	MaxAge   time.Duration // Stale: ErrTooStale beyond it; 0 = any age
	MinIndex uint64        // wait until this index is applied here
}

// ReadInfo is how fresh a read is.
type ReadInfo struct {
	Index uint64        // applied here
	Age   time.Duration // Stale: since this node last knew itself current; negative: it never did
}
