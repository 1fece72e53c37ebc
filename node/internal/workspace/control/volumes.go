package control

import (
	"context"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/blobs"
)

// volumeKey names the rescue of a volume. A failed one is tried again at once when a field changes.
type volumeKey struct {
	copy            string
	writer          fsm.VolumeWriter
	quota, limit    int64
	draining        bool
	removalRequests uint64
}

// startVolumeSteps rescues the copies of volumes, and marks the nodes with abandoned ones for a
// sweep. It reports whether any volume has such copies, or may soon.
func (c *Controller) startVolumeSteps() (pending bool) {
	for _, v := range c.host.State.Volumes("") {
		pending = pending || v.Dirty
		for _, abandoned := range v.Left {
			if !abandoned.Kept {
				pending = true
				c.sweepDue.Store(abandoned.Node, true)
			}
		}
		if !v.NeedsRescue() {
			continue
		}
		key := volumeKey{
			copy: v.Copy.ID, writer: v.Writer, quota: blobs.Feature.Of(c.host).Usage(v.Namespace).QuotaBytes, limit: v.LimitBytes,
			draining: v.Home.Draining, removalRequests: c.removalRequests.Load(),
		}
		c.run(key, false, func(ctx context.Context) (time.Duration, error) { return c.actions.RescueVolume(ctx, v) })
	}
	return pending
}
