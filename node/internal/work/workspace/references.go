package workspace

import (
	"iter"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/volumes"
	"holdfast/node/internal/storage/workdir"
)

// This file tells the blob store and the scheduler which content workspaces need.

// InputsFromLastSave gives a workspace the files that it has saved.
var InputsFromLastSave = workdir.InputSource{
	Applies:  func(spec *fsm.Spec) bool { return spec.Workspace != "" },
	Snapshot: lastSave,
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

// HoldSaves keeps the saves of workspaces, and what they need to start again.
func HoldSaves(view fsm.View, refs *blobs.Refs) {
	holdSpec := func(encoded []byte, inputs bool) {
		var spec fsm.Spec
		if fsm.Unmarshal(encoded, &spec) == nil {
			if !inputs {
				spec.Inputs = nil
			}
			refs.Spec(&spec)
		}
	}
	for w := range fsm.Workspaces.Scan(view, "", "") {
		refs.Blob(w.Namespace, w.Blob)
	}
	for w := range fsm.WorkspaceStates.Scan(view, "", "") {
		holdSpec(w.Spec, !w.InputsSaved)
	}
	for save := range fsm.WorkspaceSaves.Scan(view, "", "") {
		refs.Blob(save.Namespace, save.Blob)
		holdSpec(save.Spec, false)
	}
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

// neededAgents returns the digests of the programs that images need. With unknown, there
// are also images that do not say.
func neededAgents(view fsm.View) (digests map[string]bool, unknown bool) {
	digests = map[string]bool{}
	for namespace, digest := range memoryImages(view) {
		if image, named := fsm.MemoryImages.Get(view, namespace+"/"+digest); named {
			digests[image.Agent] = true
		} else {
			unknown = true
		}
	}
	return digests, unknown
}

// HoldMemoryImages keeps the memory images of workspaces, and what restoring them needs.
func HoldMemoryImages(view fsm.View, refs *blobs.Refs) {
	for namespace, image := range memoryImages(view) {
		refs.Blob(namespace, image)
		pin, _ := fsm.MemoryVolumes.Get(view, namespace+"/"+image)
		volumes.HoldPin(view, refs, pin)
	}
	needed, unknown := neededAgents(view)
	for program := range fsm.AgentPrograms.Scan(view, "", "") {
		if unknown || needed[program.Digest] {
			refs.Blob(fsm.ClusterBlobs, program.Blob)
		}
	}
}
