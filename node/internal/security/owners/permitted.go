package owners

import (
	"context"
	"errors"
	"slices"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/policy"
	"holdfast/node/internal/lib/rpc"
)

// askPermittedDirs returns policy.Admitted.PermittedDir for each of a task's mounts. It is asked at
// each start, so that work which was stored earlier, or has been transferred, has its present owner's rights.
var askPermittedDirs = attempt.DefineMethod("permitted-dirs", func(_ context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (dirs []string, _ error) {
	rules := NewRights(h).Of(task.Owner, task.Namespace()).policy
	for _, m := range task.Spec.Mounts {
		dirs = append(dirs, rules.PermittedDir(m))
	}
	return dirs, nil
})

// limitMounts keeps each mount to what a mount of its permitted directory would give.
func limitMounts(ctx context.Context, a *attempt.Attempt) error {
	files := a.Host.Offer().Files
	isInside := func(m fsm.Mount) bool { return files.OfferedDir(m) != m.Source }
	if a.Spec.RunAs != nil || !slices.ContainsFunc(a.Spec.Mounts, isInside) { // an account has its own permissions
		return nil
	}
	named, err := askPermittedDirs.Try(ctx, a, 0, struct{}{})
	if refusal, refused := errors.AsType[*rpc.Error](err); refused && refusal.Code == rpc.CodeNotFound {
		return nil // the leader runs 0.14.0, and cannot tell an admin's task from another
	}
	if err != nil {
		named, err = askPermittedDirs.Call(ctx, a, struct{}{})
	}
	if err != nil {
		return err
	}
	for i, m := range a.Spec.Mounts {
		if dir := max(named[i], files.OfferedDir(m)); dir != m.Source { // the deeper one sorts last
			a.Sandbox.Mounts[i].Permitted = dir
		}
	}
	return nil
}

// BorrowedMount returns the source of a mount that may give a spec's owner more than it would give a caller, or "".
func (r *Rights) BorrowedMount(spec *fsm.Spec, owner string, caller policy.Admitted) string {
	if spec.RunAs != nil {
		return ""
	}
	for _, m := range spec.Mounts {
		owners := r.Of(owner, fsm.NamespaceName(spec.Shape.Namespace)).policy.PermittedDir(m)
		offersAbove := func(n fsm.NodeView) bool {
			offered := policy.AdvertisedDir(n.Abilities, m)
			return !n.Removed && offered != "" && offered < owners
		}
		if caller.PermittedDir(m) < owners && slices.ContainsFunc(r.host.State.Nodes(), offersAbove) {
			return m.Source
		}
	}
	return ""
}
