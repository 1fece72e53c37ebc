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
func (in *instance) cutGrace() {
	in.ending.optional = false
	in.sandbox.Kill(sandbox.EndCancelled)
}

// awaitsCheckpoint reports whether a kill would cost an ending workspace the processes that it is
// to keep. The caller holds Service.mu.
func (in *instance) awaitsCheckpoint() bool {
	saving := in.ending == nil || in.ending.keepMemory
	return saving && in.canKeepMemory() && !in.checkpointed
}

// throttle slows a workspace down, or ends that, where its runtime can. The caller holds Service.mu.
func (in *instance) throttle(on bool) {
	if sb, can := in.sandbox.(sandbox.Throttler); can && in.throttled != on {
		in.throttled = on
		_ = sb.Throttle(on) // it may have ended
	}
}

// evict ends a workspace now. It is saved afterwards, with its processes where the runtime can.
// The caller holds Service.mu.
func (in *instance) evict(why string, grace time.Duration) {
	if in.evicted {
		return
	}
	in.evicted = true
	if grace == 0 {
		in.hurried = true
		in.throttle(true) // its checkpoint may have to wait for a turn
	}
	if in.ending != nil {
		in.ending.optional = false
		in.ending.evicted = true
		if !in.awaitsCheckpoint() {
			in.cutGrace()
		}
		return
	}
	in.runInBackground(func(ctx context.Context) {
		_ = in.end(ctx, evictionEnding(why, grace, in.onDisk()))
		in.retryEviction()
	})
}

func evictionEnding(why string, grace time.Duration, onDisk bool) ending {
	return ending{why: why, grace: grace, settle: grace, evenUnsaved: onDisk, keepMemory: true, byNode: true, evicted: true}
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
