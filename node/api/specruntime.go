package api

import (
	"errors"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/sandbox"
)

func init() {
	addSpecField(specField{
		convert: convertRuntime, admit: admitRuntime,
		show: func(spec *fsm.Spec, t *client.TaskSpec) { t.Runtime = spec.Runtime },
	})
}

// isWritable reports whether a spec asks for a writable root, which gVisor always has.
func isWritable(t *client.TaskSpec) bool { return t.Writable || t.Runtime == client.RuntimeGVisor }

func convertRuntime(t *client.TaskSpec, spec *fsm.Spec, f *faults) {
	switch t.Runtime {
	case "", client.RuntimeNative:
	case client.RuntimeGVisor:
		spec.Runtime = fsm.RuntimeGVisor
		if t.Image == "" {
			f.add("image", "is required with the runtime gvisor, as in debian:13: a kernel of its own cannot use the node's programs")
		}
	default:
		f.add("runtime", "is %.64q, want native or gvisor", t.Runtime)
	}
}

// admitRuntime refuses what gVisor cannot provide, and a cluster that does not have it.
func admitRuntime(s *server, _ string, spec *fsm.Spec, prefix string) *problem {
	if spec.Runtime == "" {
		return nil
	}
	asked := sandbox.Spec{Limits: sandbox.Limits{MemoryBytes: int64(spec.Shape.MemoryBytes)}}
	if spec.Network == fsm.NetworkNone {
		asked.Network = sandbox.NetworkNone
	}
	for _, m := range spec.Mounts {
		asked.Mounts = append(asked.Mounts, sandbox.Mount{Writable: m.Writable})
	}
	if bad, ok := errors.AsType[*sandbox.ErrInvalidSpec](asked.ValidateForGVisor()); ok {
		return invalidAt(prefix+placeOf(bad.Field), "%s", bad.Reason)
	}
	if s.host == nil || !s.anyNodeMeets(&fsm.Shape{Abilities: []string{sandbox.AbilityGVisor}}) {
		return invalidAt(prefix+"runtime", "no node has gVisor. On a node, an admin can %s. 'holdfast doctor' there checks it", sandbox.RemedyGVisor)
	}
	if !slices.Contains(spec.Shape.Abilities, sandbox.AbilityGVisor) {
		spec.Shape.Abilities = slices.Sorted(slices.Values(append(slices.Clone(spec.Shape.Abilities), sandbox.AbilityGVisor)))
	}
	return nil
}

// sessionUser returns the user that a request names for its session with a task, or "".
func sessionUser(c *call, task *fsm.TaskView) (string, *problem) {
	user := c.r.Header.Get(client.UserHeader)
	if user == "" {
		return "", nil
	}
	if len(user) > maxUserBytes || !userAndGroup.MatchString(user) {
		return "", invalidAt("header."+client.UserHeader, "must be USER or USER:GROUP, each a name or a number")
	}
	if spec := decodeWorkspaceSpec(task.SpecBytes); spec == nil || spec.Runtime == "" { // an older node would ignore it
		return "", invalidAt("header."+client.UserHeader, "the sandbox has one user: acting as another needs --runtime gvisor")
	}
	return user, nil
}
