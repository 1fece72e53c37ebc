package owners

import (
	"context"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/sandbox"
)

// maxOffered is about as many paths as a sandbox can have. The policy is asked about no more.
const maxOffered = 256

// pathBounds are what the cluster leaves a job of the paths that its node offers.
type pathBounds struct {
	Rules   []fsm.PathAccess `cbor:"1,keyasint,omitempty"` // for each path that the node has named
	IsChild bool             `cbor:"2,keyasint,omitempty"`
	Parent  []fsm.PathAccess `cbor:"3,keyasint,omitempty"`
}

var askPathBounds = attempt.DefineMethod("path-bounds", func(_ context.Context, h *feature.Host, task *attempt.Task, offered []fsm.PathAccess) (pathBounds, error) {
	var bounds pathBounds
	rules := NewRights(h).Of(task.Owner, task.Namespace()).policy
	for i, p := range offered {
		switch {
		case i >= maxOffered:
			p.Access = fsm.NoAccess
		case h.Grants.HasOwnRules():
			p.Access = min(p.Access, rules.MostAccess(p.Path))
		}
		bounds.Rules = append(bounds.Rules, p)
	}
	bounds.IsChild = slices.ContainsFunc(task.Shape.Labels, func(l fsm.Label) bool { return l.Key == client.ParentLabel })
	ref := task.Shape.Step
	if job, found := fsm.Jobs.Get(h.State, ref.Job.Key()); found && bounds.IsChild {
		bounds.Parent = job.Plan.Steps[ref.Step].Template().ParentPaths // the tasks of an array leave them to their job
	}
	return bounds, nil
})

// OfferedHook gives a Slurm job the paths that its node offers to its account. It follows AccountHook.
var OfferedHook attempt.Hook = func(ctx context.Context, a *attempt.Attempt) error {
	if a.Spec.Slurm == nil {
		return nil
	}
	offered := a.Host.Offer().Files.AccountPaths(&a.Spec.RunAs.Account)
	if len(offered) == 0 {
		return nil
	}
	bounds, err := askPathBounds.Call(ctx, a, offered)
	a.Sandbox.Account.Offered = bounds.applyTo(offered)
	return err
}

// applyTo returns at each path the least of what the node, the rules and the parent allow.
func (b pathBounds) applyTo(offered []fsm.PathAccess) (paths []sandbox.OfferedPath) {
	points := slices.Concat(offered, b.Parent)
	slices.SortStableFunc(points, func(a, b fsm.PathAccess) int { return strings.Compare(a.Path, b.Path) })
	points = slices.CompactFunc(points, func(a, b fsm.PathAccess) bool { return a.Path == b.Path })
	var given []fsm.PathAccess
	for _, p := range points {
		access, closed := b.accessAt(offered, p.Path)
		changesNothing := access == fsm.AccessAt(given, p.Path)
		if changesNothing && !slices.Contains(offered, p) {
			continue
		}
		given = append(given, fsm.PathAccess{Path: p.Path, Access: access})
		paths = append(paths, sandbox.OfferedPath{Path: p.Path, Writable: access == fsm.WriteAccess, Closed: closed})
	}
	return paths
}

// accessAt also says why a path is closed.
func (b pathBounds) accessAt(offered []fsm.PathAccess, path string) (_ fsm.Access, closed string) {
	node, rules, parent := fsm.AccessAt(offered, path), fsm.AccessAt(b.Rules, path), fsm.WriteAccess
	if b.IsChild {
		parent = fsm.AccessAt(b.Parent, path)
	}
	switch fsm.NoAccess {
	case node:
		closed = "it is a home that the partition leaves out, or has the node's data"
	case rules:
		closed = "the policy forbids it, or a path in it"
	case parent:
		closed = "the job that submitted this one lacked it"
	}
	return min(node, rules, parent), closed
}
