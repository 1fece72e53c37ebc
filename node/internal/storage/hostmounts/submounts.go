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

// SubmountHook tells a sandbox with a host account which file systems it must not touch.
// It follows the hook that gives an attempt its account.
func SubmountHook(ctx context.Context, a *attempt.Attempt) error {
	if account := a.Sandbox.Account; account != nil && len(a.Sandbox.Mounts) > 0 {
		account.Unresponsive = Submounts.Of(a.Host).unresponsive(ctx, touchedBy(&a.Sandbox, hostMounts()))
	}
	return ctx.Err()
}

// touchedBy returns the mounts below a sandbox's own, and those with its hidden directories.
func touchedBy(spec *sandbox.Spec, mounts []mount) (touched []mount) {
	for _, m := range mounts {
		below := slices.ContainsFunc(spec.Mounts, func(g sandbox.Mount) bool { return m.point != g.Source && blob.Within(m.point, g.Source) })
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
