package blobs

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/fsm"
	"holdfast/node/internal/lib/outcome"
)

const (
	repairPoll  = time.Second // after a change
	repairEvery = time.Minute // regardless; see fullPassEvery
	// repairStreams keeps a chunk waiting for the next background turn.
	repairStreams = 4
	// orphanAge is how long an object may wait for its row; see copyLife.
	orphanAge = 15 * time.Minute
)

// maintain keeps this server's disk in line with the replicated state.
func (s *Store) maintain(ctx context.Context) {
	defer s.stopStragglers()
	defer func() { s.bucket.Load().close() }()
	defer func() { s.inherited.Load().close() }()
	var last fsm.View
	var missing map[string]fsm.Blob // by object
	var fullPassDue, retryDue time.Time
	var wasVoter bool
	for pause := repairPoll; ; {
		asked := false // by a removal, which may need a replica's copies too
		select {
		case <-ctx.Done():
			return
		case <-s.fill:
			asked = true
		case <-time.After(pause):
		}
		// A cluster that never stored a blob may be about to have a backup restored.
		if fsm.BlobKeys.Len(s.host.State) == 0 {
			continue
		}
		s.warnOfChunkLimit()
		s.sweepRecent(ctx)
		voter := s.isVoter()
		full := asked || voter != wasVoter || time.Now().After(fullPassDue)
		again := voter && len(missing) > 0 && time.Now().After(retryDue)
		if !full && !again && !fsm.Blobs.Changed(last, s.host.State.View()) {
			continue
		}
		began := s.host.AgeTime()
		if s.barrier(ctx) != nil {
			continue
		}
		view := s.host.State.View()
		var err error
		if full || missing == nil {
			missing, err = s.sweep(last, view, began)
			fullPassDue = time.Now().Add(s.fullPassEvery(repairEvery))
		} else {
			s.sweepChanges(last, view, missing, voter)
		}
		retryDue = time.Now().Add(repairEvery)
		pause = repairPoll
		if err == nil {
			s.missing.Store(int64(len(missing)))
		}
		if err == nil && (voter || asked) {
			overdue := maps.Clone(missing)
			for object, b := range missing {
				if _, seen := fsm.Blobs.Get(last, b.Key()); !seen && !asked { // it may be on its way: look again next time
					delete(overdue, object)
					retryDue = time.Time{}
				}
			}
			err = s.repair(ctx, overdue)
			pause = passPause(len(missing))
		}
		s.host.Outcomes.Report(outcome.Background, "repair stored files", err)
		last, wasVoter = view, voter
		if err != nil && ctx.Err() == nil {
			s.host.Log.Warn("could not repair all blobs", "error", err)
		}
	}
}

// passPause is the least time after a pass that has looked for the files of some chunks.
func passPause(chunks int) time.Duration {
	return min(repairPoll+time.Duration(chunks)*200*time.Microsecond, repairEvery)
}

// sweepRecent deletes objects that this server wrote and that were refused, proved
// to be duplicates or were deleted too soon for a sweep to have seen their rows.
// Sweeps would find them only after orphanAge.
func (s *Store) sweepRecent(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for object, value := range s.settled.Range {
		b := value.(fsm.Blob)
		if row, _ := fsm.Blobs.Get(s.host.State, b.Key()); row.Object == b.Object {
			if s.host.Now().Sub(time.Unix(0, b.UsedAt)) < repairEvery {
				continue
			}
		} else if b.S3Dir == "" {
			s.objects.remove(b.Object)
		} else if s3, err := s.openBucket(); err == nil {
			_ = s3.remove(ctx, b) // a sweep retries
		}
		s.settled.Delete(object)
	}
}

// chunksOnDisk lists the chunks of a view that are on the servers' disks. If the state has none by
// now, it returns none, without a look at the rows.
func (s *Store) chunksOnDisk(view fsm.View) []fsm.Blob {
	if s.counts().onDisk == 0 {
		return nil
	}
	return chunksSince(fsm.View{}, view)
}

// deleted lists the objects on the servers' disks whose rows went away between two views.
func deleted(before, after fsm.View) (objects []string) {
	for old, now := range fsm.Blobs.Diff(before, after) {
		if old.Object != "" && old.S3Dir == "" && old.Object != now.Object {
			objects = append(objects, old.Object)
		}
	}
	return objects
}

// sweepChanges is sweep for the rows that have changed, and updates its result. With recheck, it
// also looks for the files that were missing before.
func (s *Store) sweepChanges(last, view fsm.View, missing map[string]fsm.Blob, recheck bool) {
	for _, object := range deleted(last, view) {
		s.objects.remove(object)
		delete(missing, object)
	}
	if recheck {
		maps.DeleteFunc(missing, func(object string, _ fsm.Blob) bool { return s.objects.has(object) })
	}
	for _, b := range chunksSince(last, view) {
		if !s.objects.has(b.Object) {
			missing[b.Object] = b
		}
	}
}

// sweep deletes the files that have no row in view, which was current at asOf, and
// returns the rows that have no file.
func (s *Store) sweep(last, view fsm.View, asOf time.Time) (missing map[string]fsm.Blob, err error) {
	for _, object := range deleted(last, view) {
		s.objects.remove(object)
	}
	entries, err := os.ReadDir(string(s.objects))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	missing = map[string]fsm.Blob{}
	for _, b := range s.chunksOnDisk(view) {
		missing[b.Object] = b
	}
	for _, entry := range entries {
		if _, ok := missing[entry.Name()]; ok {
			delete(missing, entry.Name())
		} else if info, err := entry.Info(); err == nil && asOf.Sub(info.ModTime()) > orphanAge {
			s.objects.remove(entry.Name())
		}
	}
	return maps.Collect(maps.All(missing)), nil // in a map that is no larger than it needs to be
}

// repair copies chunks from the other servers. A chunk that cannot be read does not
// stop it, but a full disk does.
func (s *Store) repair(ctx context.Context, missing map[string]fsm.Blob) error {
	var group errgroup.Group
	group.SetLimit(repairStreams)
	for _, b := range missing {
		if err := errors.Join(ctx.Err(), s.host.Disk.Ensure(b.Size)); err != nil {
			_ = group.Wait() // err says more
			return err
		}
		group.Go(func() error {
			if !current(s.host.State, b) {
				s.missing.Add(-1)
				return nil
			}
			sealed, err := s.loadSealed(ctx, b, inBackground(b))
			// loadSealed stores only on a voter, and not what it found in the cache.
			if row, _ := fsm.Blobs.Get(s.host.State, b.Key()); err == nil && row.Object == b.Object && !s.objects.has(b.Object) {
				err = s.keep(b.Object, sealed)
			}
			if err == nil {
				s.missing.Add(-1)
			}
			return err
		})
	}
	return group.Wait()
}

// countMissing returns how many chunks this server lacks.
func (s *Store) countMissing() int64 {
	n := s.missing.Load()
	if n >= 0 {
		return n
	}
	n = 0 // there was no pass yet, and without a leader there will be none
	for _, b := range s.chunksOnDisk(s.host.State.View()) {
		if !s.objects.has(b.Object) {
			n++
		}
	}
	return n
}
