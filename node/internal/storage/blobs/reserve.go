package blobs

import (
	"context"
	"slices"
	"sync"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/pipeline"
)

// Outputs that each fit a quota may not fit together. If all were sent at once, each would store
// a part and none the whole. So the leader admits them in order, and counts what those before have
// yet to send. A new leader knows no reservations, and refused outputs give their parts back.

// reservation is the chunks that an attempt was told to send.
type reservation struct {
	attempt.Ref
	chunks []blob.Chunk
}

// reservations has at most one for each running attempt, by namespace and oldest first.
type reservations struct {
	mu    sync.Mutex // leaf
	lists map[string][]*reservation
}

// edit replaces a namespace's list by what change makes of a copy, and returns that.
func (r *reservations) edit(namespace string, change func([]*reservation) []*reservation) []*reservation {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := change(slices.Clone(r.lists[namespace]))
	if len(list) == 0 {
		delete(r.lists, namespace)
		return nil
	}
	if r.lists == nil {
		r.lists = map[string][]*reservation{}
	}
	r.lists[namespace] = list
	return list
}

func (s *Store) dropReservation(namespace string, task fsm.TaskID) {
	s.reservations.edit(namespace, func(list []*reservation) []*reservation {
		return slices.DeleteFunc(list, func(r *reservation) bool { return r.Task == task })
	})
}

// reserveMissing is Missing for an attempt. It refuses chunks that would not fit after the earlier reservations.
func (s *Store) reserveMissing(ctx context.Context, task *attempt.Task, chunks []blob.Chunk) ([]string, error) {
	namespace := task.Namespace()
	s.dropReservation(namespace, task.ID)
	missing, err := s.Missing(ctx, namespace, chunks)
	if err != nil || len(missing) == 0 || len(chunks) == 1 || quota(s.host.State, namespace) == 0 {
		return missing, err
	}
	own := &reservation{attempt.Ref{Task: task.ID, Attempt: task.Attempt}, chunks}
	list := s.reservations.edit(namespace, func(list []*reservation) []*reservation { return append(list, own) })
	view := s.host.State.View()
	var unsentBytes int64
	counted := map[string]bool{}
	for _, r := range list {
		if r != own && !s.isSending(view, namespace, r) {
			s.reservations.edit(namespace, func(list []*reservation) []*reservation {
				return slices.DeleteFunc(list, func(other *reservation) bool { return other == r })
			})
			continue
		}
		unsentBytes += fsm.ListCharge(len(r.chunks))
		for _, c := range r.chunks {
			if _, stored := fsm.Blobs.Get(view, namespace+"/"+c.Digest); !stored && !counted[c.Digest] {
				counted[c.Digest] = true
				unsentBytes += fsm.Blob{Size: c.Size}.Charge()
			}
		}
	}
	if s.MakeSpace(ctx, namespace, unsentBytes) != nil {
		s.dropReservation(namespace, task.ID)
		return nil, pipeline.Errorf(client.CodeStorageFull, "the storage quota of namespace %q has no space left beside the outputs that other tasks are storing", namespace)
	}
	return missing, nil
}

// isSending reports whether a reservation's attempt still runs, and has not stored its whole blob.
func (s *Store) isSending(view fsm.View, namespace string, r *reservation) bool {
	task, kept := s.host.State.Task(r.Task)
	task = task.Assigned()
	digest, _ := blob.Sum(r.chunks)
	_, stored := fsm.Blobs.Get(view, namespace+"/"+digest)
	return kept && task.State == fsm.Running && task.Attempt == r.Attempt && !stored
}
