package waiting

import (
	"holdfast/client"
	"holdfast/fsm"
)

// ForQuota returns nil if a task's namespace has enough quota left for it. Unlike ForShape, it is cheap enough for long lists.
func ForQuota(state *fsm.State, shape *fsm.Shape) *client.WaitReason { return forQuota(state, shape) }
