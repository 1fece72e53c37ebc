package workspace

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
)

// This file has the decisions that servers make outside the state machine. Each is
// a pure function of records; fsm/workspacelife.go has the replicated transitions.

// copyToResume returns the working copy that an attempt on a node continues with,
// or "" if it must make a new one from the last save.
func copyToResume(w fsm.WorkspaceRecord, node fsm.NodeID) string {
	if w.State.Copy.Node != node {
		return ""
	}
	return w.State.Copy.ID
}

// abandonedCopy is a working copy that a workspace left behind with unsaved changes.
type abandonedCopy struct {
	fsm.WorkspaceCopy
	workspace fsm.WorkspaceRecord
}

// sweepPlan is what happens to the working copies on one node.
type sweepPlan struct {
	recover []abandonedCopy // into named saves
	remove  []string
}

// planSweep decides on the copies that a node has listed. The records must be newer
// than that list, or a copy that has just been opened would be removed.
func planSweep(records []fsm.WorkspaceRecord, node fsm.NodeID, listed []string) (plan sweepPlan) {
	needed := map[string]bool{}
	for _, w := range records {
		needed[w.State.Copy.ID] = true
		for _, c := range w.State.Left {
			needed[c.ID] = true
			if c.Node == node && !c.Kept {
				plan.recover = append(plan.recover, abandonedCopy{c, w})
			}
		}
	}
	plan.remove = slices.DeleteFunc(slices.Clone(listed), func(id string) bool { return needed[id] })
	return plan
}

// collected is the outcome of storing a working copy that no sandbox uses.
type collected struct {
	blob    string // "" if it is missing, or after a failure
	empty   bool   // it has no files
	omitted string // what blob lacks
	missing bool   // the node no longer has it
	damaged bool
	failure string
}

// rescueCommand records what became of a workspace's current copy.
func rescueCommand(w fsm.WorkspaceRecord, c collected) fsm.RescueWorkspace {
	return fsm.RescueWorkspace{
		OpenedBy: fsm.WorkspaceAttempt{Key: w.Key(), Task: w.State.CopyTask, Attempt: w.State.CopyAttempt},
		Blob:     c.blob,
		Error:    saveError(cmp.Or(c.failure, c.omitted)),
		Missing:  c.missing,
	}
}

// recoverCommand records what became of an abandoned copy. One that no save can hold
// completely stays on its node.
func recoverCommand(a abandonedCopy, c collected) fsm.RecoverWorkspace {
	cmd := fsm.RecoverWorkspace{
		Key:  a.workspace.Key(),
		Copy: a.ID,
		Name: fmt.Sprintf("%.44s-recovered-%.8s", a.workspace.Name, strings.ToLower(a.ID)),
		Keep: c.damaged || c.omitted != "",
	}
	unchanged := c.blob == a.Blob || a.Blob == "" && c.empty
	switch {
	case c.missing || c.damaged:
	case c.failure != "":
		cmd.Error = saveError(c.failure)
	case !unchanged:
		cmd.Blob = c.blob
	case !cmd.Keep:
		cmd.Blob = c.blob
		cmd.Same = true
	}
	return cmd
}

// UnsavedOn returns the workspaces that may have files which only one node holds.
// A drain is not complete, and the node may not be removed, while there are any.
func UnsavedOn(records []fsm.WorkspaceRecord, node fsm.NodeView) (list []client.UnsavedWorkspace) {
	for _, w := range records {
		if unsaved, ok := unsavedOn(w, node); ok {
			unsaved.Namespace = w.Namespace
			unsaved.Name = w.Name
			list = append(list, unsaved)
		}
	}
	return list
}

func unsavedOn(w fsm.WorkspaceRecord, node fsm.NodeView) (client.UnsavedWorkspace, bool) {
	running := w.Assigned() && w.Run.Node == node.ID
	dirty := w.UnsavedOnDisk() && w.State.Copy.Node == node.ID
	left := slices.IndexFunc(w.State.Left, func(c fsm.WorkspaceCopy) bool { return c.Node == node.ID })
	blocked := func(reason string) (client.UnsavedWorkspace, bool) {
		return client.UnsavedWorkspace{Reason: reason, Running: running, Blocked: true}, true
	}
	switch {
	case !running && !dirty && left < 0:
		return client.UnsavedWorkspace{}, false
	case !running && !node.Up():
		return blocked("may have unsaved changes on the node, which is down")
	case (running || dirty) && w.State.SaveError != "":
		return blocked("cannot be saved: " + w.State.SaveError)
	case running && node.Lost:
		return client.UnsavedWorkspace{Reason: "may still run on the lost node, until its tolerance ends", Running: true}, true
	case running && !node.Draining:
		return client.UnsavedWorkspace{Reason: "runs on the node: drain that first", Running: true}, true
	case running:
		return client.UnsavedWorkspace{Reason: "moves to another node once it is saved", Running: true}, true
	case dirty && w.Level < fsm.WorkspaceRescueLevel && w.Ended():
		return blocked("has unsaved changes on the node: run holdfast workspace save " + w.Name)
	case dirty:
		return client.UnsavedWorkspace{Reason: "is being saved"}, true
	case w.State.Left[left].Kept:
		return blocked("has files that cannot be saved, " + keptAt(w.State.Left[left]) + "; once they are copied, accept their loss or delete the workspace")
	case w.State.Left[left].Error != "":
		return blocked("has earlier files on the node that cannot be saved: " + w.State.Left[left].Error)
	}
	return client.UnsavedWorkspace{Reason: "has earlier files on the node that are being saved"}, true
}
