package client

import (
	"context"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// The severities of events and alerts, in rising order.
const (
	SeverityInfo     = "info"
	SeverityWarning  = "warning"
	SeverityCritical = "critical"
)

// Event is a security or lifecycle event. Its text may come from untrusted clients.
type Event struct {
	Time      time.Time `json:"time"`
	Node      string    `json:"node" doc:"Name of the node that recorded it"`
	Type      string    `json:"type" example:"auth.failed"`
	Severity  string    `json:"severity" enum:"info,warning,critical"`
	Principal string    `json:"principal,omitempty"`
	Token     string    `json:"token,omitempty" doc:"ID of the personal token that was used, or of the token that was refused"`
	Source    string    `json:"source,omitempty" doc:"Network address of the client or peer"`
	Namespace string    `json:"namespace,omitempty"`
	Action    string    `json:"action,omitempty"`
	Target    string    `json:"target,omitempty"`
	Outcome   string    `json:"outcome,omitempty"`
	Detail    string    `json:"detail,omitempty"`
	Probe     bool      `json:"probe,omitempty" doc:"Caused by the cluster's self-test; raises no alert"`
}

// IsLifecycleType reports whether a type or category has only lifecycle events.
func IsLifecycleType(kind string) bool {
	switch kind {
	case "job", "job.cancelled", "job.failed", "job.succeeded":
		return true
	case "workspace.created", "workspace.deleted", "workspace.resumed", "workspace.stopped":
		return true
	}
	return false
}

// The types of the events that EventQuery.Commands selects.
const (
	EventCommandStarted   = "command.started"   // in a workspace or a running task
	EventCommandSubmitted = "command.submitted" // as a step of a job
	EventCommandDeleted   = "command.deleted"   // with its job
)

// IsCommandType reports whether a type or category needs EventQuery.Commands.
func IsCommandType(kind string) bool {
	return kind == "command" || kind == EventCommandStarted || kind == EventCommandSubmitted || kind == EventCommandDeleted
}

// EventQuery selects events. Empty fields match everything.
type EventQuery struct {
	Types        []string // such as "auth.failed", or "auth" for every auth.* type
	Severity     string   // this or higher
	Since, Until time.Time
	Node         string // name or ID
	Principal    string // token:ID also matches Event.Token
	Source       string // with or without a port
	Namespace    string
	Target       string // a substring
	HideProbes   bool   // leave out what the cluster's self-tests caused
	Limit        int    // default 100, at most 1000; with Cursor, per node
	Summary      bool   // count the events instead of listing them
	Cursor       string // from an earlier EventList: only events recorded after it
	// Lifecycle selects the events of the workspaces and jobs in the client's namespace, which its
	// members may read, instead of the security events. Namespace must then be empty.
	Lifecycle bool
	// Commands likewise selects the commands of its sandboxes and jobs, which its admins and auditors may read.
	Commands bool
}

// EventList is the result of an EventQuery.
type EventList struct {
	Events  []Event       `json:"events" doc:"Oldest first"`
	Summary []EventCount  `json:"summary,omitempty"`
	More    bool          `json:"more" doc:"The limit left out older events or, with a cursor, newer ones"`
	Cursor  string        `json:"cursor"`
	Missing []MissingNode `json:"missing" doc:"Nodes whose events are not included"`
}

// EventCount is the number of events of one type and severity.
type EventCount struct {
	Type     string    `json:"type"`
	Severity string    `json:"severity"`
	Count    int       `json:"count"`
	Last     time.Time `json:"last"`
}

// MissingNode is a node that did not respond to a cluster-wide query.
type MissingNode struct {
	Node  string `json:"node"`
	Error string `json:"error"`
}

// Events returns the newest matching events of all nodes. Check Missing.
func (c *Client) Events(ctx context.Context, q EventQuery) (*EventList, error) {
	query := url.Values{}
	for name, v := range map[string]string{
		"type": strings.Join(q.Types, ","), "severity": q.Severity, "node": q.Node, "principal": q.Principal,
		"source": q.Source, "in_namespace": q.Namespace, "target": q.Target, "cursor": q.Cursor,
	} {
		if v != "" {
			query.Set(name, v)
		}
	}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			query.Set(name, t.Format(time.RFC3339Nano))
		}
	}
	if q.Limit != 0 {
		query.Set("limit", strconv.Itoa(q.Limit))
	}
	if q.HideProbes {
		query.Set("hide_probes", "true")
	}
	if q.Summary {
		query.Set("summary", "true")
	}
	if q.Commands {
		return getAs[EventList](ctx, c, "list commands", "/v1/command-events", query)
	}
	if q.Lifecycle {
		return getAs[EventList](ctx, c, "list lifecycle events", "/v1/lifecycle-events", query)
	}
	return getAs[EventList](ctx, c, "list events", "/v1/events", query)
}

// FollowEvents calls each with the result of q and then, about once a second,
// with the events since, until ctx ends or a call fails. The events of a missing
// node arrive once it responds again.
func (c *Client) FollowEvents(ctx context.Context, q EventQuery, each func(*EventList) error) error {
	for {
		list, err := c.Events(ctx, q)
		if err == nil {
			err = each(list)
		}
		if err != nil {
			return err
		}
		if q.Cursor, q.Limit = list.Cursor, 1000; list.More {
			continue
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
