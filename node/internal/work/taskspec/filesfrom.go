package taskspec

import (
	"path"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/blobs"
	"holdfast/sandbox"
)

// The prefixes of files_from. Without one it is a save's digest.
const (
	FromTemplate  = "template:"
	FromWorkspace = "workspace:"
)

// privateSave is shown in place of a save that is not a template's.
const privateSave = "(a private save)"

// FoundSave is what files_from stands for.
type FoundSave struct {
	fsm.TaskSave
	HasRoot bool // it has files outside /work and the home directory
}

func convertFilesFrom(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	convertFreshOutputs(t, spec, f)
	if t.FilesFrom == "" {
		return
	}
	spec.Save = &fsm.TaskSave{Asked: t.FilesFrom}
	if t.Resume || t.Build {
		f.Add("files_from", "cannot be combined with resume or build")
	}
}

func convertFreshOutputs(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	if !t.FreshOutputs {
		return
	}
	spec.FreshOutputs = true
	outputs := slices.Concat(t.Outputs, t.OptionalOutputs)
	if t.FilesFrom == "" || len(outputs) == 0 {
		f.Add("fresh_outputs", "needs outputs, and a save to start from")
	}
	for _, output := range outputs {
		if IsEverything(output) {
			f.Add("fresh_outputs", "would remove every file with the output %.100q: name only what the command writes", output)
		}
	}
}

// IsEverything reports whether an output is the whole working directory.
func IsEverything(output string) bool {
	name := path.Clean(output)
	return name == "." || name == "*" || name == "**" || strings.HasPrefix(name, "**/") && IsEverything(name[len("**/"):])
}

// admitSave pins the save that a spec asks for, if the caller may read it. A stored spec keeps its own.
func (s *Admitter) admitSave(c *pipeline.Caller, spec *fsm.Spec, prefix string) *problem.Error {
	if spec.Save == nil || spec.Save.Asked == "" {
		return nil
	}
	if s.FindSave == nil {
		return problem.InvalidAt(prefix+"files_from", "this server does not support workspaces")
	}
	found, err := s.FindSave(c, spec.Save.Asked)
	if p := problem.From(err); p != nil && (p.Code() == client.CodeNotFound || p.Code() == client.CodeInvalid) {
		return problem.InvalidAt(prefix+"files_from", "%s", p.Detail)
	} else if p != nil {
		return p
	}
	if found.HasRoot && !spec.Writable {
		return problem.InvalidAt(prefix+"files_from", "is of a writable root, which this task would not see: add --writable (writable), and the same image if it had one")
	}
	found.Native = found.Native && spec.Runtime != ""
	spec.Save = &found.TaskSave
	// Only a disk can share the save's files with other tasks, and workspaces have one too.
	size := min(defaultWritableBytes, blobs.MaxDisk(s.Host.State))
	if spec.DiskBytes == 0 && size >= MinDiskBytes && s.anyNodeMeets(&fsm.Shape{Needs: []string{sandbox.AbilityDisk}}) {
		spec.DiskBytes = size
	}
	return nil
}

func showFilesFrom(spec *fsm.Spec, t *client.TaskSpec) {
	t.FreshOutputs = spec.FreshOutputs
	switch {
	case spec.Save == nil:
	case spec.Save.Template != "":
		t.FilesFrom = FromTemplate + spec.Save.Template
	default:
		t.FilesFrom = privateSave
	}
}

// HasPrivateSave reports whether a task gets files that only some in its namespace may read.
func HasPrivateSave(spec *fsm.Spec) bool { return spec.Save != nil && spec.Save.Template == "" }
