package hostmounts

import (
	"context"
	"slices"
	"sync"

	"holdfast/client/blob"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/sandbox"
)

// Submounts is a second Prober, for the file systems that a task can start without. One dead
// server may have dozens of those, which must not use up the probes of what tasks have asked for.
var Submounts = feature.DefineEverywhere(func(h *feature.Host) (submountProber, error) {
	return submountProber{newProber(h.Outcomes), make(chan struct{}, maxProbes/4)}, nil
})

type submountProber struct {
	*Prober
	turns chan struct{} // so that healthy probes alone never reach maxProbes
}

// SubmountHook tells a sandbox with a host account which file systems it must not touch, or postpones it if an offered one is not mounted.
// It follows the hook that gives an attempt its account.
func SubmountHook(ctx context.Context, a *attempt.Attempt) error {
	if account := a.Sandbox.Account; account != nil && len(a.Sandbox.Mounts)+len(account.Offered) > 0 {
		mounts := hostMounts()
		if err := Feature.Of(a.Host).expected.guardOffers(&a.Sandbox, a.Host.Offer().Files.Paths(), mounts); err != nil {
			return err
		}
		account.Unresponsive = Submounts.Of(a.Host).toAvoid(ctx, &a.Sandbox, mounts)
	}
	return ctx.Err()
}

// toAvoid returns the mount points and the offered paths that hang.
func (p submountProber) toAvoid(ctx context.Context, spec *sandbox.Spec, mounts []mount) []string {
	touched, offered := touchedBy(spec, mounts), openOffers(spec)
	holders := make([]mount, len(offered))
	for i, dir := range offered {
		holders[i] = mountOf(dir, mounts)
		if holders[i].automount {
			holders[i].point = dir // to trigger it
		}
		if !slices.Contains(touched, holders[i]) {
			touched = append(touched, holders[i])
		}
	}
	hung := p.unresponsive(ctx, touched)
	for i, dir := range offered {
		if slices.Contains(hung, holders[i].point) {
			hung = append(hung, dir)
		}
	}
	return hung
}

func openOffers(spec *sandbox.Spec) (dirs []string) {
	for _, o := range spec.UsableOffers() {
		if o.Closed == "" {
			dirs = append(dirs, o.Path)
		}
	}
	return dirs
}

// touchedBy returns the mounts below a sandbox's own and its offered paths, and those with its hidden directories.
func touchedBy(spec *sandbox.Spec, mounts []mount) (touched []mount) {
	trees := openOffers(spec)
	for _, g := range spec.Mounts {
		trees = append(trees, g.Source)
	}
	for _, m := range mounts {
		below := slices.ContainsFunc(trees, func(tree string) bool { return m.point != tree && blob.Within(m.point, tree) })
		hides := slices.ContainsFunc(spec.Account.Hidden, func(dir string) bool { return blob.Within(dir, m.point) })
		if (below || hides) && !m.automount {
			touched = append(touched, m)
		}
	}
	return touched
}

// unresponsive returns the mount points that hang.
func (p submountProber) unresponsive(ctx context.Context, mounts []mount) []string {
	points := make([]string, len(mounts))
	var checks sync.WaitGroup
	for i, m := range mounts {
		p.turns <- struct{}{} // a check ends within hungAfter
		checks.Go(func() {
			defer func() { <-p.turns }()
			if p.check(ctx, m, m.point) != nil {
				points[i] = m.point
			}
		})
	}
	checks.Wait()
	return slices.DeleteFunc(points, func(point string) bool { return point == "" })
}
