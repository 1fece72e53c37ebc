package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"holdfast/internal/units"
)

// Redundancy says how well the files on the servers' disks are replicated. It
// leaves out what is stored in S3.
type Redundancy struct {
	Chunks          int       `json:"chunks"`
	Bytes           int64     `json:"bytes"`
	Copies          int       `json:"copies" doc:"Fewest copies on healthy servers of any chunk that is not lost; 0 without chunks"`
	Wanted          int       `json:"wanted" doc:"Copies that each chunk should have at least: a majority of the voters"`
	UnderReplicated int       `json:"under_replicated" doc:"Chunks that can be read but have fewer copies than wanted"`
	Unavailable     int       `json:"unavailable" doc:"Chunks that only a server which is down may hold"`
	Lost            int       `json:"lost" doc:"Chunks that no server holds"`
	CheckedAt       time.Time `json:"checked_at"`
}

// Healthy reports whether every chunk has the wanted number of copies.
func (r Redundancy) Healthy() bool { return r.UnderReplicated+r.Unavailable+r.Lost == 0 }

// String describes the redundancy in one line.
func (r Redundancy) String() string {
	if r.Chunks == 0 {
		return "no files on the servers"
	}
	parts := []string{fmt.Sprintf("%s in %s", units.FormatSize(r.Bytes), countOf(r.Chunks, "chunk", "chunks"))}
	if r.Healthy() {
		return fmt.Sprintf("%s, at least %s of each", parts[0], countOf(r.Copies, "copy", "copies"))
	}
	if r.Lost > 0 {
		parts = append(parts, fmt.Sprintf("%d LOST", r.Lost))
	}
	if r.Unavailable > 0 {
		parts = append(parts, fmt.Sprintf("%d unavailable until a server returns", r.Unavailable))
	}
	if r.UnderReplicated > 0 {
		parts = append(parts, fmt.Sprintf("%d with fewer than %d copies", r.UnderReplicated, r.Wanted))
	}
	return strings.Join(parts, ", ")
}

func countOf(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// RemovalCheck says what removing a node now would do to the stored files.
type RemovalCheck struct {
	PendingChunks int              `json:"pending_chunks" doc:"Chunks that a majority of the remaining voters have yet to copy"`
	PendingBytes  int64            `json:"pending_bytes"`
	Blocked       string           `json:"blocked,omitempty" doc:"Why the copying cannot finish"`
	Unreachable   bool             `json:"unreachable,omitempty" doc:"The node does not respond, so nothing can be copied from it"`
	LostChunks    int              `json:"lost_chunks" doc:"Chunks that no other reachable server holds"`
	LostBytes     map[string]int64 `json:"lost_bytes,omitempty" doc:"Their size by namespace"`

	Workspaces []UnsavedWorkspace `json:"workspaces,omitempty" doc:"Workspaces that may have files only on this node"`

	BreaksQuorum bool `json:"breaks_quorum,omitempty" doc:"No majority of healthy voters would remain, so accepting a loss does not help"`
}

// UnsavedWorkspace is a workspace that may have files which only one node holds.
type UnsavedWorkspace struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Reason    string `json:"reason"`
	Running   bool   `json:"running,omitempty" doc:"It runs on the node, and moves once that is drained"`
	Blocked   bool   `json:"blocked,omitempty" doc:"Waiting will not save the files; see reason"`
	Volume    bool   `json:"volume,omitempty" doc:"It is a volume, and not a workspace"`
}

// DescribeUnsaved says in one line why some workspaces hold a node back, blocked ones first.
func DescribeUnsaved(workspaces []UnsavedWorkspace) string {
	const shown = 3
	var blocked, pending []string
	for _, w := range workspaces {
		kind := "workspace"
		if w.Volume {
			kind = "volume"
		}
		text := fmt.Sprintf("%s %s/%s %s", kind, w.Namespace, w.Name, w.Reason)
		if w.Blocked {
			blocked = append(blocked, text)
		} else {
			pending = append(pending, text)
		}
	}
	parts := append(blocked, pending...)
	if len(parts) > shown {
		parts = append(parts[:shown], "and "+countOf(len(parts)-shown, "more workspace", "more workspaces"))
	}
	return strings.Join(parts, "; ")
}

// WorkspacesBlocked reports whether waiting will not save the files of some workspace.
func WorkspacesBlocked(workspaces []UnsavedWorkspace) bool {
	return slices.ContainsFunc(workspaces, func(w UnsavedWorkspace) bool { return w.Blocked })
}

// Safe reports whether the stored files allow the removal now.
func (r *RemovalCheck) Safe() bool { return r.PendingChunks+r.LostChunks+len(r.Workspaces) == 0 }

// Stuck reports whether waiting will not make the removal safe.
func (r *RemovalCheck) Stuck() bool {
	return r.Blocked != "" || r.Unreachable && r.LostChunks > 0 || WorkspacesBlocked(r.Workspaces)
}

// Loss says what a removal that did not wait would cost.
func (r *RemovalCheck) Loss() string {
	if len(r.Workspaces) == 0 {
		return r.lossOfChunks()
	}
	var names []string
	kinds := "workspaces"
	for _, w := range r.Workspaces {
		if w.Volume {
			kinds = "workspaces and volumes"
		}
		names = append(names, w.Namespace+"/"+w.Name)
	}
	loss := "these " + kinds + " would lose what they have not saved: " + strings.Join(names, ", ")
	if r.LostChunks > 0 {
		loss += "; " + r.lossOfChunks()
	}
	return loss
}

func (r *RemovalCheck) lossOfChunks() string {
	if r.LostChunks == 0 {
		return fmt.Sprintf("no file would be lost, but %s would have too few copies", units.FormatSize(r.PendingBytes))
	}
	const shown = 5
	var parts []string
	for _, namespace := range slices.Sorted(maps.Keys(r.LostBytes)) {
		parts = append(parts, fmt.Sprintf("%s in namespace %s", units.FormatSize(r.LostBytes[namespace]), namespace))
	}
	if len(parts) > shown {
		parts = append(parts[:shown], countOf(len(parts)-shown, "more namespace", "more namespaces"))
	}
	return fmt.Sprintf("%s of stored files would be lost (%s)", countOf(r.LostChunks, "chunk", "chunks"), strings.Join(parts, ", "))
}

// String says what the removal waits for.
func (r *RemovalCheck) String() string {
	switch {
	case len(r.Workspaces) == 0:
		return r.describeChunks()
	case r.PendingChunks+r.LostChunks == 0:
		return DescribeUnsaved(r.Workspaces)
	}
	return DescribeUnsaved(r.Workspaces) + "; " + r.describeChunks()
}

func (r *RemovalCheck) describeChunks() string {
	if r.Unreachable && r.LostChunks > 0 {
		return "the node is down and no reachable server has all its files: " + r.lossOfChunks()
	}
	text := fmt.Sprintf("the remaining voters have yet to copy %s in %s", units.FormatSize(r.PendingBytes), countOf(r.PendingChunks, "chunk", "chunks"))
	if r.Blocked != "" {
		text += ", but " + r.Blocked
	}
	return text
}

// CheckRemoval says what removing a node now would do to the stored files.
func (c *Client) CheckRemoval(ctx context.Context, id string) (*RemovalCheck, error) {
	return getAs[RemovalCheck](ctx, c, "check the removal of node "+id, nodePath(id)+"/removal", nil)
}

// RemoveOptions control RemoveNodeAndWait.
type RemoveOptions struct {
	// Progress is called about once a second while files are being copied.
	Progress func(*RemovalCheck)
	// AcceptLoss is called if the files cannot be copied. If it returns nil, the node
	// is removed regardless. Without it the removal fails with a conflict.
	AcceptLoss func(*RemovalCheck) error
}

const (
	removalPoll = time.Second
	// removalRetry repeats the request while copying goes on: under steady uploads
	// some chunk is always on its way, and only the request waits for those.
	removalRetry = 15 * time.Second
	// removalStuckChecks keeps one slow response of a server from passing for a loss.
	removalStuckChecks = 3
	// removalStall is twice the time that a server allows for copying one chunk.
	removalStall = 2 * time.Minute
)

// RemoveNodeAndWait is RemoveNode that waits for as long as the remaining voters
// make progress in copying the stored files. If workspaces run on the node, it drains
// the node and waits for them to move; a node that must stay is undrained again.
func (c *Client) RemoveNodeAndWait(ctx context.Context, id string, o RemoveOptions) error {
	drain := &removalDrain{client: c, node: id}
	err := c.awaitRemoval(ctx, id, o, drain)
	if err == nil {
		return nil
	}
	if undrain := drain.undo(ctx); undrain != nil {
		return errors.Join(err, undrain)
	}
	return err
}

// removalDrain is the drain that moves a node's workspaces before its removal.
type removalDrain struct {
	client  *Client
	node    string
	checked bool
	drained bool // by this removal
}

func (d *removalDrain) start(ctx context.Context, check *RemovalCheck) error {
	if d.checked || !slices.ContainsFunc(check.Workspaces, func(w UnsavedWorkspace) bool { return w.Running }) {
		return nil
	}
	d.checked = true
	node, err := d.client.Node(ctx, d.node)
	if err != nil || node.State != "ready" && node.State != "cordoned" {
		return err
	}
	d.drained = true
	_, err = d.client.Drain(ctx, d.node, DrainRequest{Drain: true})
	return err
}

// undo also runs after the removal was interrupted.
func (d *removalDrain) undo(ctx context.Context) error {
	if !d.drained {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	if _, err := d.client.Drain(ctx, d.node, DrainRequest{KeepWindow: true}); err != nil {
		return fmt.Errorf("the node may stay drained: run holdfast nodes undrain %s", d.node)
	}
	return nil
}

func (c *Client) awaitRemoval(ctx context.Context, id string, o RemoveOptions, drain *removalDrain) error {
	var refusal error
	var asked, advanced time.Time
	var pending, stuck int
	for safe := 0; ; {
		if safe > 0 || time.Since(asked) > removalRetry {
			if refusal, asked = c.RemoveNode(ctx, id), time.Now(); !IsConflict(refusal) {
				return refusal
			}
		}
		check, err := c.CheckRemoval(ctx, id)
		switch {
		case err != nil:
			return err
		case check.Safe():
			if safe++; safe > 1 { // refused for another reason
				return refusal
			}
			continue
		}
		if err := drain.start(ctx, check); err != nil {
			return err
		}
		if safe = 0; advanced.IsZero() || check.PendingChunks == 0 || check.PendingChunks < pending {
			advanced = time.Now()
		}
		if pending = check.PendingChunks; check.Blocked == "" && time.Since(advanced) > removalStall {
			check.Blocked = fmt.Sprintf("nothing was copied in %v: see the servers' logs", removalStall)
		}
		if stuck++; !check.Stuck() {
			stuck = 0
		} else if stuck == removalStuckChecks {
			return c.removeAtALoss(ctx, id, check, o.AcceptLoss)
		}
		if o.Progress != nil && stuck == 0 {
			o.Progress(check)
		}
		select {
		case <-time.After(removalPoll):
		case <-ctx.Done():
			return fmt.Errorf("remove node %s: %s: %w", id, check, ctx.Err())
		}
	}
}

func (c *Client) removeAtALoss(ctx context.Context, id string, check *RemovalCheck, accept func(*RemovalCheck) error) error {
	if accept == nil {
		return &Problem{Status: http.StatusConflict, Type: ProblemPrefix + CodeConflict, Title: "Conflict", Detail: check.String()}
	}
	if err := accept(check); err != nil {
		return err
	}
	return c.mutate(ctx, "remove node "+id, http.MethodDelete, nodePath(id)+"?accept_data_loss=true", nil, nil, nil)
}
