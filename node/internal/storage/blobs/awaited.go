package blobs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/leader"
)

// AwaitDuty ends the wait for chunks that were deleted, or that arrived other than
// by RestoreChunk: in a shared bucket, by an upload, or as files that were copied.
func (s *Store) AwaitDuty() leader.Duty {
	return leader.Duty{Name: "find restored content", Step: func(ctx context.Context) (time.Duration, error) {
		for batch := range slices.Chunk(fsm.AwaitedChunks.List(s.host.State, ""), keysPerCommand) {
			found, err := filterInParallel(ctx, batch, func(c fsm.AwaitedChunk) bool {
				b, listed := fsm.Blobs.Get(s.host.State, c.Key)
				return !listed || s.exists(ctx, b) || s.borrowed(b) && s.hasS3(ctx, b)
			})
			var body fsm.FoundChunks
			for _, c := range found {
				body.Keys = append(body.Keys, c.Key)
			}
			if err == nil && len(found) > 0 {
				err = s.host.Leader.Commit(ctx, fsm.CmdFoundChunks, body)
			}
			if err != nil {
				return 0, err
			}
		}
		left := fsm.AwaitedChunks.Len(s.host.State)
		if left == 0 {
			return 0, nil // until the next restore
		}
		return min(s.AwaitPause()+time.Duration(left)*20*time.Millisecond, 10*time.Minute), nil
	}}
}

// AwaitPause grows with the time since the restore, so that content that never
// comes costs little.
func (s *Store) AwaitPause() time.Duration {
	var since time.Duration
	for c := range fsm.AwaitedChunks.Scan(s.host.State, "", "") {
		since = s.host.Now().Sub(time.Unix(0, c.Since))
		break
	}
	return poll.Pace{Min: time.Second, Max: time.Minute}.After(since)
}

// Awaited reports whether the blob with a key has a chunk that has not arrived since
// a restore. known remembers the results.
func (s *Store) Awaited(key string, known map[string]bool) bool {
	awaited, ok := known[key]
	if b, listed := fsm.Blobs.Get(s.host.State, key); !ok && listed {
		for digest := range b.Chunks() {
			chunk, _ := fsm.Blobs.Get(s.host.State, b.Namespace+"/"+digest)
			if _, awaited = fsm.AwaitedChunks.Get(s.host.State, b.Namespace+"/"+cmp.Or(chunk.Pack, digest)); awaited {
				break
			}
		}
	}
	known[key] = awaited
	return awaited
}
