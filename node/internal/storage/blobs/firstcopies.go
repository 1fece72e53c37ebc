package blobs

import (
	"context"
	"slices"
	"time"

	"holdfast/fsm"
)

// AwaitOwnCopies returns once this server holds every chunk that was stored before the call,
// apart from those that are lost. Later chunks are on a majority of the voters anyway, and
// a server on a slow link might never catch up with them.
func (s *Store) AwaitOwnCopies(ctx context.Context) error {
	if err := s.barrier(ctx); err != nil {
		return err
	}
	open := s.chunksOnDisk(s.host.State.View())
	for {
		open = slices.DeleteFunc(open, func(b fsm.Blob) bool { return !current(s.host.State, b) || s.objects.has(b.Object) })
		if len(open) > 0 {
			open = obtainable(s.survey(ctx, s.Members(ctx), open, []string{s.host.NodeID}), open)
		}
		if len(open) == 0 {
			return nil
		}
		select {
		case <-time.After(passPause(len(open))):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// obtainable returns the chunks that a server holds, or that a silent voter may hold.
func obtainable(servers []inventory, chunks []fsm.Blob) (found []fsm.Blob) {
	for i, b := range chunks {
		if slices.ContainsFunc(servers, func(v inventory) bool { return v.has(i) || v.Voter && !v.answered }) {
			found = append(found, b)
		}
	}
	return found
}
