package node

import (
	"context"
	"time"

	"holdfast/sandbox"
)

// volumeRetry is how soon a node notices that e2fsprogs was installed, for example.
const volumeRetry = 30 * time.Second

// tryVolumes finds out whether the data directory can hold volumes and layers. The
// node's abilities then say so. While one is missing, it keeps trying.
func (n *Node) tryVolumes(rt *sandbox.Runtime) {
	try := func() []sandbox.Ability {
		ctx, cancel := context.WithTimeout(n.ctx, proofPatience)
		defer cancel()
		return rt.TryVolumes(ctx, n.cfg.Data)
	}
	missing := try()
	if len(missing) == 0 || n.ctx.Err() != nil {
		return
	}
	for _, a := range missing {
		n.log.Warn("this node gets no tasks or workspaces that need a feature which it lacks", "feature", a.Name, "reason", a.Detail, "remedy", a.Remedy)
	}
	n.work.Go(func() {
		for len(missing) > 0 {
			select {
			case <-time.After(volumeRetry):
			case <-n.ctx.Done():
				return
			}
			before := len(missing)
			missing = try()
			if len(missing) == before || n.ctx.Err() != nil {
				continue
			}
			n.log.Info("this node's support for volumes has changed", "missing_features", len(missing))
			if err := n.register(n.ctx); err != nil && n.ctx.Err() == nil {
				n.log.Warn("could not announce this node's abilities", "error", err)
			}
		}
	})
}
