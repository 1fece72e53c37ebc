package taskspec

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/images"
	"holdfast/node/internal/storage/workdir"
	"holdfast/sandbox"
)

// WorkspaceCommand marks a workspace's spec, even before it has its other fields.
const WorkspaceCommand = "(workspace)"

func (s *Admitter) InputLimits() *client.InputLimits {
	limits := &client.InputLimits{DefaultWorkBytes: defaultMemoryBytes / 2, ImageBytes: images.MaxBytes(s.Host.State)}
	limits.Private = s.Host.State.Level() >= fsm.PrivateInputsLevel
	limits.Level = int(s.Host.State.Level())
	if s.anyNodeMeets(&fsm.Shape{Needs: []string{sandbox.AbilityWritable}}) {
		limits.SharedBytes = blobs.MaxDisk(s.Host.State)
	}
	return limits
}

// TallyInputs counts the uploaded inputs of a spec, and refuses those that are missing or do not fit.
func (s *Admitter) TallyInputs(spec *fsm.Spec, prefix string) (client.InputTally, *problem.Error) {
	tally := client.InputTally{WorkBytes: workdir.Bytes(spec)}
	switch {
	case spec.Workspace != "": // it saves its inputs with its other files, so it needs a copy
	case spec.Save != nil: // it has its save in the place of shared inputs
	case slices.Equal(spec.Command, []string{WorkspaceCommand}): // a new one, whose disk may not be chosen yet
		tally.WorkBytes = cmp.Or(spec.DiskBytes, workdir.WorkspaceDiskBytes(s.Host.State), tally.WorkBytes)
	default:
		tally.MaxSharedBytes = s.InputLimits().SharedBytes
	}
	namespace := fsm.NamespaceName(spec.Shape.Namespace)
	for i, in := range spec.Inputs {
		at := fmt.Sprintf("%sinputs[%d]", prefix, i)
		var p *problem.Error
		if in.Remote != nil {
			p = CountRemote(in.Remote, at, &tally)
		} else {
			p = s.CountBlob(namespace, in.Blob, at, tally.Add)
		}
		if p != nil {
			return tally, p
		}
	}
	p := s.CountBlob(namespace, spec.StdinBlob, prefix+"stdin_blob", tally.Copy)
	return tally, p
}

func (s *Admitter) CountBlob(namespace, digest, at string, count func(size int64) error) *problem.Error {
	if digest == "" {
		return nil
	}
	b, err := blobs.Feature.Of(s.Host).Stat(context.Background(), namespace, digest)
	if p := problem.From(err); p != nil && p.Code() == client.CodeNotFound {
		return problem.InvalidAt(at, "%s", p.Detail)
	} else if p != nil {
		return p
	}
	if err := count(b.Size); err != nil {
		return problem.InvalidAt(at, "%s", err)
	}
	return nil
}

// needsSharing reports whether a spec's inputs fit only on a node that can share them.
func (s *Admitter) needsSharing(spec *fsm.Spec) bool {
	if spec.Items != nil && spec.Items.NeedSharing {
		return true
	}
	if len(spec.Inputs) == 0 {
		return false
	}
	tally, p := s.TallyInputs(spec, "")
	return p == nil && tally.NeedsSharing()
}
