package taskspec

import (
	"slices"

	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
)

// withOffered returns a task's spec with a mount for each path that its node has added. One that is closed has no source.
func withOffered(task *pipeline.Task) *fsm.Spec {
	spec := *task.Spec
	spec.Mounts = slices.Clone(spec.Mounts)
	for _, p := range task.Offered {
		m := fsm.Mount{Target: p.Path, Writable: p.Access == fsm.WriteAccess}
		if p.Access != fsm.NoAccess {
			m.Source = p.Path
		}
		spec.Mounts = append(spec.Mounts, m)
	}
	return &spec
}

// recordParentPaths bounds the paths that a child gets from its node. Without the record it gets none.
func (s *Admitter) recordParentPaths(task *pipeline.Task, child *fsm.Spec) {
	if task == nil || child.Slurm == nil {
		return
	}
	child.ParentPaths = nil
	for _, m := range withOffered(task).Mounts {
		p := fsm.PathAccess{Path: m.Target}
		if m.Source == m.Target { // any other mount covers what the host has there
			p.Access = fsm.AccessOf(m.Writable)
		}
		child.ParentPaths = append(child.ParentPaths, p)
	}
}
