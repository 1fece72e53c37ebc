package fsm

// This file has what workspaces and their saves keep in the blob store, so that they can start again.

func (w WorkspaceState) addRefs(scan *RefScan) {
	addSavedSpecRefs(scan, w.Spec, w.InputsSaved)
	addMemoryRefs(scan, w.Namespace, w.Memory.Image())
}

func (s WorkspaceSave) addRefs(scan *RefScan) {
	scan.Blob(s.Namespace, s.Blob)
	addSavedSpecRefs(scan, s.Spec, true)
	addMemoryRefs(scan, s.Namespace, s.Memory)
}

// addSavedSpecRefs adds what an encoded spec refers to, without the inputs if a save has them.
func addSavedSpecRefs(scan *RefScan, encoded []byte, inputsSaved bool) {
	var spec Spec
	if Unmarshal(encoded, &spec) != nil {
		return
	}
	if inputsSaved {
		spec.Inputs = nil
	}
	spec.AddRefs(scan)
}

// addMemoryRefs adds a memory image, with the versions of volumes and the agent program that restoring it needs.
func addMemoryRefs(scan *RefScan, namespace, digest string) {
	if digest == "" {
		return
	}
	scan.Blob(namespace, digest)
	pin, _ := MemoryVolumes.Get(scan.View, namespace+"/"+digest)
	pin.addRefs(scan)
	image, namesAgent := MemoryImages.Get(scan.View, namespace+"/"+digest)
	for program := range AgentPrograms.Scan(scan.View, "", "") {
		if !namesAgent || program.Digest == image.Agent {
			scan.Blob(ClusterBlobs, program.Blob)
		}
	}
}
