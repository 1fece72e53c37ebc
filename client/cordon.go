package client

import (
	"context"
	"net/http"
	"time"
)

// NodeNote says who cordoned or drained a node, when and why.
type NodeNote struct {
	By     string    `json:"by"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason,omitempty"`

	MoveAt *time.Time `json:"move_at,omitempty" doc:"Of a drain with move_after: when the workspaces that still run are moved"`
}

// CordonRequest stops or again allows new work on a node, and moves nothing.
type CordonRequest struct {
	Cordon bool   `json:"cordon"`
	Reason string `json:"reason,omitempty" maxLength:"256" doc:"One line, shown in listings"`
}

// ReasonedDrainRequest is a DrainRequest with a reason.
type ReasonedDrainRequest struct {
	Drain  bool   `json:"drain"`
	Reason string `json:"reason,omitempty" maxLength:"256" doc:"One line, shown in listings; from feature level 5"`

	Checkpoint bool `json:"checkpoint,omitempty" doc:"Stop the tasks with resume, each with its grace, so that they move; from feature level 7"`

	MoveAfter *Duration `json:"move_after,omitempty" doc:"Give running workspaces this long to end before they move. If absent, an earlier request's time stays; from feature level 11"`

	At         *time.Time `json:"at,omitempty" doc:"Start the drain then. Until then the node takes only tasks that end in time or are preemptible; from feature level 13"`
	KeepWindow bool       `json:"keep_window,omitempty" doc:"With drain false: keep a scheduled drain, also if it has started"`
}

// Cordon keeps new work off a node. What runs there stays. The reason may be empty.
func (c *Client) Cordon(ctx context.Context, id, reason string, opts ...CallOption) (*Node, error) {
	return mutateAs[Node](ctx, c, "cordon node "+id, http.MethodPost, nodePath(id)+"/cordon", CordonRequest{Cordon: true, Reason: reason}, opts)
}

// Uncordon lifts a cordon, but not a drain.
func (c *Client) Uncordon(ctx context.Context, id string, opts ...CallOption) (*Node, error) {
	return mutateAs[Node](ctx, c, "uncordon node "+id, http.MethodPost, nodePath(id)+"/cordon", CordonRequest{}, opts)
}

// DrainBecause is Drain with a reason, which may be empty.
func (c *Client) DrainBecause(ctx context.Context, id, reason string, opts ...CallOption) (*Node, error) {
	return c.DrainWith(ctx, id, ReasonedDrainRequest{Drain: true, Reason: reason}, opts...)
}

// DrainAndCheckpoint is DrainBecause, and also moves the tasks with Resume: each gets
// SIGTERM and its grace, and goes on elsewhere from its outputs.
func (c *Client) DrainAndCheckpoint(ctx context.Context, id, reason string, opts ...CallOption) (*Node, error) {
	return c.DrainWith(ctx, id, ReasonedDrainRequest{Drain: true, Reason: reason, Checkpoint: true}, opts...)
}

// DrainWith is Drain with all its options.
func (c *Client) DrainWith(ctx context.Context, id string, req ReasonedDrainRequest, opts ...CallOption) (*Node, error) {
	return mutateAs[Node](ctx, c, "drain node "+id, http.MethodPost, nodePath(id)+"/drain", req, opts)
}

// DeclareDead lets the work of a lost node start elsewhere at once. The caller promises that
// the node runs nothing: if it is only cut off, its tasks run twice at the same time.
func (c *Client) DeclareDead(ctx context.Context, id string, opts ...CallOption) (*Node, error) {
	return mutateAs[Node](ctx, c, "declare node "+id+" dead", http.MethodPost, nodePath(id)+"/dead", nil, opts)
}

// ForgetGVisor accepts that a node no longer offers gVisor, which ends the problem gvisor_lost.
func (c *Client) ForgetGVisor(ctx context.Context, id string, opts ...CallOption) (*Node, error) {
	return mutateAs[Node](ctx, c, "forget gVisor on node "+id, http.MethodPost, nodePath(id)+"/forget-gvisor", nil, opts)
}
