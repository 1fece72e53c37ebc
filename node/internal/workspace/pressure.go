package workspace

import (
	"context"
	"time"

	"holdfast/fsm"
	"holdfast/sandbox"
)

// This file stops workspaces when their node runs short of memory (pressure_memory.go)
// or disk space (pressure_disk.go).

// The less of either the node has left, the more often it looks.
const (
	maxFillRate      = 4 << 30 // bytes a second
	minGuardInterval = 20 * time.Millisecond
)

// timeToFill returns how soon so many bytes could be used, up to a second.
func timeToFill(spare int64) time.Duration {
	return max(time.Duration(min(max(spare, 0), maxFillRate))*time.Second/maxFillRate, minGuardInterval)
}

func (in *instance) namespace() string { return fsm.NamespaceName(in.Spec.Shape.Namespace) }

// cutGrace kills what is left of a workspace that is ending. The caller holds Service.mu.
func (in *instance) cutGrace() { in.sandbox.Kill(sandbox.EndCancelled) }

// evict ends a workspace now. It is saved afterwards. The caller holds Service.mu.
func (in *instance) evict(why string, grace time.Duration) {
	if in.evicted {
		return
	}
	in.evicted = true
	if in.ending != nil {
		in.cutGrace()
		return
	}
	in.runInBackground(func(ctx context.Context) {
		_ = in.end(ctx, evictionEnding(why, grace, in.onDisk()))
		in.retryEviction()
	})
}

// evictionEnding does not save the memory, which takes time and space that the node lacks.
func evictionEnding(why string, grace time.Duration, onDisk bool) ending {
	return ending{why: why, grace: grace, evenUnsaved: onDisk}
}

// retryEviction lets a workspace whose files could not be saved from memory be chosen again later.
func (in *instance) retryEviction() {
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	if in.ending == nil {
		in.evicted = false
		in.usedAt = time.Now()
	}
}
