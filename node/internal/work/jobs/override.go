package jobs

import (
	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
)

// Override is the action of those who may lock the fields of a job, change locked ones, and give
// stored work more time than its namespace allows.
const Override = "override-job"

// MayOverride reports whether a caller holds Override in its namespace. Nobody does below the
// feature level from which there is something to override.
func MayOverride(h *feature.Host, c *pipeline.Caller) bool {
	if h.State.RequireLevel(fsm.LockLevel, "").Code != fsm.OK {
		return false
	}
	return h.Pipeline.Check(c, Override, pipeline.Resource{}) == nil
}
