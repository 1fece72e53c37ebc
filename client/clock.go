package client

import (
	"context"
	"net/http"
	"time"
)

// ClockStatus compares the cluster's time with its nodes' clocks.
type ClockStatus struct {
	Time   time.Time   `json:"time" doc:"The cluster's time, by which deadlines, schedules and credentials go"`
	Agreed *time.Time  `json:"agreed,omitempty" doc:"The time on a majority of the voters' clocks; missing if no majority agrees"`
	Wrong  bool        `json:"wrong" doc:"The cluster's time is more than a minute from the agreed time"`
	Nodes  []NodeClock `json:"nodes"`
	Gap    *ClockGap   `json:"gap,omitempty" doc:"Present while nothing is deleted for its age"`
}

// NodeClock is a reading of one node's clock.
type NodeClock struct {
	ID    string  `json:"id"`
	Name  string  `json:"name"`
	Voter bool    `json:"voter"`
	Ahead float64 `json:"ahead_seconds" doc:"Of the agreed time, or without one of the cluster's; negative if it is behind"`
	Wrong bool    `json:"wrong" doc:"It is off by more than a minute"`
	Error string  `json:"error,omitempty" doc:"Why the clock could not be read"`
}

// ClockGap is a long step in the cluster's time: an outage, or a wrong clock.
type ClockGap struct {
	From  time.Time `json:"from"`
	To    time.Time `json:"to"`
	Grace Duration  `json:"grace" doc:"How long a leader runs before deletions go on"`

	DueWorkspaces int      `json:"due_workspaces" doc:"Workspaces that are then deleted, because their deadlines have passed"`
	Workspaces    []string `json:"workspaces,omitempty" doc:"The first 100 of those that the caller may see, as namespace/name"`
	DueResults    int      `json:"due_results" doc:"Tasks whose stored results are then deleted, unless other work needs them"`
}

// Clock reads the cluster's time and every node's clock.
func (c *Client) Clock(ctx context.Context) (*ClockStatus, error) {
	return getAs[ClockStatus](ctx, c, "read the clocks", "/v1/cluster/clock", nil)
}

// ResetClock sets the cluster's time to that of the voters' clocks, if it is wrong.
// Setting it back ends all sessions and preview links.
func (c *Client) ResetClock(ctx context.Context, opts ...CallOption) (*ClockStatus, error) {
	return mutateAs[ClockStatus](ctx, c, "reset the cluster's time", http.MethodPost, "/v1/cluster/clock/reset", nil, opts)
}

// AcceptClockGap ends the grace period after a ClockGap, so that what is due is deleted.
func (c *Client) AcceptClockGap(ctx context.Context, opts ...CallOption) (*ClockStatus, error) {
	return mutateAs[ClockStatus](ctx, c, "accept the gap in the cluster's time", http.MethodPost, "/v1/cluster/clock/accept", nil, opts)
}
