package taskspec

import (
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

// convertGang allows a gang of one, so that a command works unchanged at every size.
func convertGang(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	size := f.Within("gang", int64(t.Gang), 0, fsm.MaxGangSize)
	if t.Gang == 0 && t.GangEndsWithFirst {
		f.Add("gang_ends_with_first", "needs gang, the number of members")
	}
	if size == 0 {
		return
	}
	spec.Shape.Gang = fsm.Gang{Size: uint8(size), EndsWithFirst: t.GangEndsWithFirst}
	switch {
	case spec.Network == fsm.NetworkNone:
		f.Add("network", "none cannot be combined with gang, whose members reach each other")
	case spec.Runtime != "":
		f.Add("runtime", "must be native for a gang: a sandbox on gVisor cannot join its network")
	case slices.ContainsFunc(spec.Shape.Volumes, func(v fsm.VolumeMount) bool { return v.Mode != fsm.VolumeReadOnly }):
		f.Add("volumes", "must be read-only for a gang, since a volume has one writer: use outputs, or a mount of a shared file system")
	case spec.Scratch != nil && spec.Scratch.Keep:
		f.Add("scratch.keep", "cannot be combined with gang: declare outputs, which are kept of every member")
	case spec.OutputTo != nil:
		f.Add("output_to", "cannot be combined with gang: give it to a later step that takes the gang's outputs")
	}
}

func showGang(spec *fsm.Spec, t *client.TaskSpec) {
	t.Gang, t.GangEndsWithFirst = int(spec.Shape.Gang.Size), spec.Shape.Gang.EndsWithFirst
}

// MembersOf returns those of a gang's latest attempt, and nil for any other task.
func MembersOf(v *fsm.TaskView) (members []client.GangMember) {
	for _, m := range v.Members {
		members = append(members, client.GangMember{Task: m.Task.String(), Node: string(m.Node)})
	}
	return members
}

// memberOf returns the ID of member 0 for a follower, and otherwise "".
func memberOf(v *fsm.TaskView) string {
	if v.Shape == nil || !v.Shape.Gang.Follows() {
		return ""
	}
	return v.Shape.Gang.First.String()
}
