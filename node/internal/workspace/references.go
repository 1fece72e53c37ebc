package workspace

import (
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/workdir"
)

// This file tells the blob store and the scheduler which content workspaces need.

func init() {
	workdir.AddInputs(workdir.InputSource{
		Applies:  func(spec *fsm.Spec) bool { return spec.Workspace != "" },
		Snapshot: lastSave,
	})
	blobs.Hold(holdSaves)
}

// lastSave returns the save that a workspace's attempt would start from, and whether
// it has the spec's inputs.
func lastSave(h *feature.Host, task *attempt.Task) (digest string, complete bool) {
	w, _ := fsm.Workspaces.Get(h.State, attemptOf(task).Key)
	if w.Task != task.ID {
		return "", false
	}
	return w.Blob, w.SavedAttempt != 0
}

func holdSaves(view fsm.View, refs *blobs.Refs) {
	holdSpec := func(encoded []byte, inputs bool) {
		var spec fsm.Spec
		if fsm.Unmarshal(encoded, &spec) == nil {
			if !inputs {
				spec.Inputs = nil
			}
			refs.Spec(&spec)
		}
	}
	holdMemory := func(namespace, image string) {
		if image != "" {
			refs.Blob(namespace, image)
		}
	}
	for w := range fsm.Workspaces.Scan(view, "", "") {
		refs.Blob(w.Namespace, w.Blob)
	}
	for w := range fsm.WorkspaceStates.Scan(view, "", "") {
		holdSpec(w.Spec, !w.InputsSaved)
		holdMemory(w.Namespace, w.Memory.Blob)
	}
	for save := range fsm.WorkspaceSaves.Scan(view, "", "") {
		refs.Blob(save.Namespace, save.Blob)
		holdSpec(save.Spec, false)
		holdMemory(save.Namespace, save.Memory)
	}
}
