package api

import (
	"context"
	"fmt"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/workdir"
	"holdfast/sandbox"
)

// sharedInputsLevel is the first feature level whose nodes share large inputs.
const sharedInputsLevel = 4

// workspaceCommand marks a workspace's spec, even before it has its other fields.
const workspaceCommand = "(workspace)"

func (s *server) inputLimits() *client.InputLimits {
	limits := &client.InputLimits{DefaultWorkBytes: defaultMemoryBytes / 2}
	if s.host.State.RequireLevel(sharedInputsLevel, "").Code == fsm.OK && s.anyNodeMeets(&fsm.Shape{Needs: []string{sandbox.AbilityWritable}}) {
		limits.SharedBytes = blobs.MaxDisk(s.host.State)
	}
	return limits
}

// tallyInputs counts the uploaded inputs of a spec, and refuses those that are missing or do not fit.
func (s *server) tallyInputs(spec *fsm.Spec, prefix string) (client.InputTally, *problem) {
	tally := client.InputTally{WorkBytes: workdir.Bytes(spec)}
	// A workspace saves its inputs with its other files, so it needs a copy.
	if spec.Workspace == "" && !slices.Equal(spec.Command, []string{workspaceCommand}) {
		tally.MaxSharedBytes = s.inputLimits().SharedBytes
	}
	namespace := fsm.NamespaceName(spec.Shape.Namespace)
	for i, in := range spec.Inputs {
		if p := s.countBlob(namespace, in.Blob, fmt.Sprintf("%sinputs[%d]", prefix, i), tally.Add); p != nil {
			return tally, p
		}
	}
	p := s.countBlob(namespace, spec.StdinBlob, prefix+"stdin_blob", tally.Copy)
	return tally, p
}

func (s *server) countBlob(namespace, digest, at string, count func(size int64) error) *problem {
	if digest == "" {
		return nil
	}
	b, err := blobs.Feature.Of(s.host).Stat(context.Background(), namespace, digest)
	if p := asProblem(err); p != nil && p.code() == client.CodeNotFound {
		return invalidAt(at, "%s", p.Detail)
	} else if p != nil {
		return p
	}
	if err := count(b.Size); err != nil {
		return invalidAt(at, "%s", err)
	}
	return nil
}

// needsSharing reports whether a spec's inputs fit only on a node that can share them.
func (s *server) needsSharing(spec *fsm.Spec) bool {
	if spec.Items != nil && spec.Items.NeedSharing {
		return true
	}
	if len(spec.Inputs) == 0 {
		return false
	}
	tally, p := s.tallyInputs(spec, "")
	return p == nil && tally.NeedsSharing()
}
