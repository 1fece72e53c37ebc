package api

import (
	"holdfast/client"
	"holdfast/fsm"
)

const (
	minOpenFiles   = 64 // the sandbox's init needs some for each command
	maxOpenFiles   = 1 << 20
	maxFileWatches = 1 << 24
)

func init() {
	addSpecField(specField{convert: convertKernelLimits, show: func(spec *fsm.Spec, t *client.TaskSpec) {
		t.OpenFiles, t.FileWatches = int(spec.OpenFiles), int(spec.FileWatches)
	}})
}

func convertKernelLimits(t *client.TaskSpec, spec *fsm.Spec, f *faults) {
	if t.OpenFiles != 0 && (t.OpenFiles < minOpenFiles || t.OpenFiles > maxOpenFiles) {
		f.add("open_files", "is %d, want %d to %d", t.OpenFiles, minOpenFiles, maxOpenFiles)
	}
	if t.FileWatches < 0 || t.FileWatches > maxFileWatches {
		f.add("file_watches", "is %d, want 1 to %d", t.FileWatches, maxFileWatches)
	}
	spec.OpenFiles, spec.FileWatches = uint32(t.OpenFiles), uint32(t.FileWatches)
}
