package client

import (
	"context"
	"time"
)

// DrainWindow is a drain that was scheduled with ReasonedDrainRequest.At. It lasts until the node is undrained.
type DrainWindow struct {
	At      time.Time `json:"at" doc:"When the drain starts"`
	By      string    `json:"by"`
	Reason  string    `json:"reason,omitempty"`
	Started bool      `json:"started,omitempty"`

	Late []LateTask `json:"late,omitempty" doc:"The running work that may not end by then, if the caller may list it; left out of lists"`
}

// LateTask is a task or a workspace that may still run when a scheduled drain starts.
type LateTask struct {
	Task      string     `json:"task"`
	Job       string     `json:"job,omitempty"`
	Workspace string     `json:"workspace,omitempty" doc:"The drain moves it"`
	Namespace string     `json:"namespace"`
	Owner     string     `json:"owner"`
	EndsBy    *time.Time `json:"ends_by,omitempty" doc:"The end of its timeout, if it has one"`
}

// UndrainKeepingWindow lifts a drain, but neither removes a DrainWindow nor lifts the drain that one has started.
// It is for a program that undoes its own drain.
func (c *Client) UndrainKeepingWindow(ctx context.Context, id string, opts ...CallOption) (*Node, error) {
	n, err := c.DrainWith(ctx, id, ReasonedDrainRequest{KeepWindow: true}, opts...)
	if HasCode(err, CodeInvalid) { // a server before 0.13.0 does not know the field, and has no windows
		return c.Drain(ctx, id, false, opts...)
	}
	return n, err
}
