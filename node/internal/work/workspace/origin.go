package workspace

import (
	"cmp"
	"context"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/workspace/spares"
)

// This file has what a node asks a server while it opens a workspace.

// origin is what a durable workspace starts from. Key 9 is taken: 0.14.0 still sends it.
type origin struct {
	Copy         string         `cbor:"1,keyasint,omitempty"` // if it is on the asking node
	Dirty        bool           `cbor:"2,keyasint,omitempty"`
	InputsCopied bool           `cbor:"3,keyasint,omitempty"`
	Blob         string         `cbor:"4,keyasint,omitempty"`
	Manifest     blobs.Manifest `cbor:"5,keyasint"` // only if asked for
	InputsSaved  bool           `cbor:"6,keyasint,omitempty"`
	Size         int64          `cbor:"7,keyasint,omitempty"`
	// Reader identifies the workspace's owner within one lifetime of its namespace.
	Reader string `cbor:"8,keyasint,omitempty"`
	// Level is the cluster's. A worker of 0.14.0 records its processes only if this is at least 14.
	Level uint32 `cbor:"11,keyasint,omitempty"`
	// Source is the workspace that Blob was forked from; only with Manifest.
	Source string `cbor:"10,keyasint,omitempty"`
	// Memory is the image that belongs to Blob.
	Memory string `cbor:"12,keyasint,omitempty"`
	// FailedRestores counts the earlier attempts that could not restore it.
	FailedRestores int `cbor:"13,keyasint,omitempty"`
	// MemorySavedBy is a time by which it existed; only for a workspace with stored secrets.
	MemorySavedBy int64 `cbor:"14,keyasint,omitempty"`
	// MemoryBytes is the size of Memory.
	MemoryBytes int64 `cbor:"53,keyasint,omitempty"`
	// If the leader resumes it, ResumedBytes is the memory that it held, and IdleFor how much of
	// its idle timeout has passed.
	ResumedBytes int64         `cbor:"70,keyasint,omitempty"`
	IdleFor      time.Duration `cbor:"71,keyasint,omitempty"`
	// Repeatable is the result of IsRepeatable.
	Repeatable bool `cbor:"85,keyasint,omitempty"`
}

// originOf returns the part of an origin that follows from the record.
func originOf(w fsm.WorkspaceRecord, node fsm.NodeID) origin {
	o := origin{
		Copy: copyToResume(w, node), Dirty: w.State.Dirty, InputsCopied: w.State.InputsCopied, Blob: w.Blob, InputsSaved: w.State.InputsSaved,
		Level: w.Level, Memory: w.ResumableImage(), FailedRestores: len(w.State.Memory.FailedNodes()),
	}
	if w.Resuming() {
		o.ResumedBytes = w.State.Suspension.MemoryBytes
		o.IdleFor = idleOnResume(w)
	}
	return o
}

// imageSavedBy returns the earliest time at which the state shows a workspace's image.
func imageSavedBy(view fsm.View, w fsm.WorkspaceRecord) int64 {
	earliest := cmp.Or(w.SavedAt, w.CreatedAt)
	for save := range fsm.WorkspaceSaves.Scan(view, w.Namespace+"/", "") {
		if save.Memory == w.State.Memory.Blob {
			earliest = min(earliest, save.CreatedAt)
		}
	}
	for state := range fsm.WorkspaceStates.Scan(view, w.Namespace+"/", "") {
		if state.Memory.Blob == w.State.Memory.Blob {
			source, _ := fsm.Workspaces.Get(view, state.Namespace+"/"+state.Name)
			earliest = min(earliest, cmp.Or(source.SavedAt, source.CreatedAt))
		}
	}
	return earliest
}

func attemptOf(task *attempt.Task) fsm.WorkspaceAttempt {
	return fsm.WorkspaceAttempt{Key: fsm.NamespaceName(task.Shape.Namespace) + "/" + task.Spec.Workspace, Task: task.ID, Attempt: task.Attempt}
}

var findOrigin = attempt.DefineMethod("workspace.origin", func(ctx context.Context, h *feature.Host, task *attempt.Task, manifest bool) (o origin, err error) {
	w, _ := h.State.Workspace(attemptOf(task).Key)
	if w.Task != task.ID {
		return o, rpc.Errorf(rpc.CodeForbidden, "the workspace has been deleted")
	}
	b, _ := fsm.FindBlob(h.State, w.Namespace, w.Blob)
	o = originOf(w, task.Node)
	o.Size = b.Size
	image, _ := fsm.FindBlob(h.State, w.Namespace, o.Memory)
	o.MemoryBytes = image.Size
	o.Reader = workcopy.ReaderOf(h.State.View(), w.Workspace)
	o.Repeatable = KeepsMemory(&task.Spec) && IsRepeatable(h.State, task.Node, spares.Source{Namespace: w.Namespace, Reader: o.Reader, Save: o.Blob})
	if o.Memory != "" && len(task.Spec.UseSecrets) > 0 {
		o.MemorySavedBy = imageSavedBy(h.State.View(), w)
	}
	if manifest {
		o.Source = workcopy.SourceOf(h.State.View(), w.Workspace)
		o.Manifest, err = blobs.Feature.Of(h).Manifest(ctx, w.Namespace, w.Blob)
	}
	return o, blobs.AttemptError(err)
}).Bulk(time.Minute)

// recordOpenWith makes a node's copy the current one. It reports whether the
// workspace has a loss to announce until it is used.
var recordOpenWith = attempt.DefineMethod("workspace.open_with", proposeOpen)

func proposeOpen(ctx context.Context, h *feature.Host, task *attempt.Task, cmd fsm.OpenWorkspace) (hasNotice bool, err error) {
	cmd.By = attemptOf(task)
	r, err := h.Propose(ctx, task.Owner, fsm.CmdOpenWorkspace, cmd)
	if err != nil {
		return false, blobs.AttemptError(err)
	}
	w, _ := h.State.Workspace(cmd.By.Key)
	if r.Count > 0 {
		emit(h, "workspace.rolled_back", client.SeverityWarning, w.Workspace, RollbackNotice(w))
	} else if cmd.Damaged {
		emit(h, "workspace.recovered", client.SeverityWarning, w.Workspace, repairedNotice)
	}
	return w.State.Rollback.Happened() || lostProcesses(w), nil
}

// copyToResume returns the working copy that an attempt on a node continues with,
// or "" if it must make a new one from the last save.
func copyToResume(w fsm.WorkspaceRecord, node fsm.NodeID) string {
	if w.State.Copy.Node != node {
		return ""
	}
	return w.State.Copy.ID
}
