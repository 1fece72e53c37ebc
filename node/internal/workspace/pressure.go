package workspace

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// This file stops workspaces when their node runs short of memory or disk space.

const (
	// The less space the node's disk has, the more often guardDisk looks.
	maxWriteRate     = 4 << 30 // bytes a second
	minGuardInterval = 20 * time.Millisecond
	minGrowthBytes   = 1 << 20
)

// evict ends a workspace now. It is saved afterwards. The caller holds Service.mu.
func (in *instance) evict(why string, grace time.Duration) {
	if in.evicted {
		return
	}
	in.evicted = true
	in.runInBackground(func(ctx context.Context) {
		_ = in.end(ctx, ending{why: why, grace: grace, evenUnsaved: in.onDisk()})
		in.retryEviction()
	})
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

// overMemory returns the workspaces to stop, so that the others fit into the memory
// that tasks have not reserved. The caller holds mu.
func overMemory(running []*instance, available int64) (victims []*instance) {
	excess := -available
	for _, in := range running {
		if in.Spec.Durable && !in.evicted && in.ending == nil {
			excess += in.load.ResidentBytes
		}
	}
	if excess <= 0 {
		return nil
	}
	// Stopping one that holds next to nothing would not help.
	victims = slices.DeleteFunc(slices.Clone(running), func(in *instance) bool {
		return !in.Spec.Durable || in.evicted || in.ending != nil || in.load.ResidentBytes < excess/int64(max(100, 2*len(running)))
	})
	slices.SortFunc(victims, func(a, b *instance) int {
		return cmp.Or(cmp.Compare(min(a.sessions, 1), min(b.sessions, 1)), a.usedAt.Compare(b.usedAt))
	})
	for i, in := range victims {
		excess -= in.load.ResidentBytes
		if excess <= 0 {
			return victims[:i+1]
		}
	}
	return victims
}

// guardDisk stops the workspace that grows fastest before the node's disk fills up:
// volumes take space only as they are written. It returns how soon that could happen.
func (s *Service) guardDisk() time.Duration {
	fastest, spare, err := s.overDisk(s.running())
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		fastest.evict("stopped because "+err.Error(), 0)
	}
	return max(time.Duration(min(max(spare, 0), maxWriteRate))*time.Second/maxWriteRate, minGuardInterval)
}

// overDisk returns an error if the workspace that has grown most must stop.
func (s *Service) overDisk(running []*instance) (fastest *instance, spare int64, err error) {
	var most, total, unwritten int64
	s.mu.Lock()
	for _, in := range running {
		if !in.onDisk() || in.ending != nil || !in.awake && in.unwritten < minGrowthBytes { // an ending one's volume may be closed
			continue
		}
		used := in.files.UsedBytes()
		in.unwritten = max(0, used-in.files.AllocatedBytes())
		unwritten += in.unwritten
		growth := used - in.diskBytes
		if growth < minGrowthBytes { // it must stay possible to delete files
			in.diskBytes = min(in.diskBytes, used)
			continue
		}
		in.diskBytes = used
		total += growth
		if growth > most {
			fastest = in
			most = growth
		}
	}
	s.mu.Unlock()
	spare = s.host.Disk.SetUnwritten(unwritten)
	if fastest != nil {
		err = s.host.Disk.EnsureMargin(total) // as much may come before the next look
	}
	return fastest, spare, err
}
