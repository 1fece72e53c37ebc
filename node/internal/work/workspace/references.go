package workspace

import (
	"iter"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/storage/workdir"
)

// This file says which content workspaces need.

// InputsFromLastSave gives a workspace the files that it has saved.
var InputsFromLastSave = workdir.DefineInputs("last save", workdir.InputSource{
	Applies:  func(spec *fsm.Spec) bool { return spec.Workspace != "" },
	Snapshot: lastSave,
})

// lastSave returns the save that a workspace's attempt would start from, and whether
// it has the spec's inputs.
func lastSave(h *feature.Host, task *attempt.Task) (digest string, complete bool) {
	w, _ := fsm.Workspaces.Get(h.State, attemptOf(task).Key)
	if w.Task != task.ID {
		return "", false
	}
	return w.Blob, w.SavedAttempt != 0
}

// memoryImages yields the namespace and digest of each image that can still be restored.
func memoryImages(view fsm.View) iter.Seq2[string, string] {
	return func(yield func(namespace, image string) bool) {
		for w := range fsm.WorkspaceStates.Scan(view, "", "") {
			if image := w.Memory.Image(); image != "" && !yield(w.Namespace, image) {
				return
			}
		}
		for save := range fsm.WorkspaceSaves.Scan(view, "", "") {
			if save.Memory != "" && !yield(save.Namespace, save.Memory) {
				return
			}
		}
	}
}

// hasImageOfUnknownAgent reports whether some memory image does not say which program it needs.
func hasImageOfUnknownAgent(view fsm.View) bool {
	for namespace, digest := range memoryImages(view) {
		if _, named := fsm.MemoryImages.Get(view, namespace+"/"+digest); !named {
			return true
		}
	}
	return false
}
