package blobs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/fsm"
	"holdfast/node/internal/outcome"
)

const (
	repairPoll  = time.Second // after a change
	repairEvery = time.Minute // regardless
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
	var due time.Time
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
		s.sweepRecent(ctx)
		voter := s.isVoter()
		if !asked && voter == wasVoter && time.Now().Before(due) && !fsm.Blobs.Changed(last, s.host.State.View()) {
			continue
		}
		began := s.host.AgeTime()
		if s.barrier(ctx) != nil {
			continue
		}
		view := s.host.State.View()
		missing, err := s.sweep(last, view, began)
		due = time.Now().Add(repairEvery)
		if err == nil {
			s.missing.Store(int64(len(missing)))
		}
		if err == nil && (voter || asked) {
			for object, b := range missing {
				if _, seen := fsm.Blobs.Get(last, b.Key()); !seen && !asked { // it may be on its way: look again next time
					delete(missing, object)
					due = time.Time{}
				}
			}
			err = s.repair(ctx, missing)
		}
		s.host.Outcomes.Report(outcome.Background, "repair stored files", err)
		last, wasVoter = view, voter
		pause = passPause(view)
		if err != nil && ctx.Err() == nil {
			s.host.Log.Warn("could not repair all blobs", "error", err)
		}
	}
}

// passPause is the least time between two passes that visit every row.
func passPause(view fsm.View) time.Duration {
	return min(repairPoll+time.Duration(fsm.Blobs.Len(view))*200*time.Microsecond, repairEvery)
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

// objectsOf maps the objects in one location to their rows.
func objectsOf(view fsm.View, s3Dir string) map[string]fsm.Blob {
	objects := map[string]fsm.Blob{}
	for b := range fsm.Blobs.Scan(view, "", "") {
		if b.Object != "" && b.S3Dir == s3Dir {
			objects[b.Object] = b
		}
	}
	return objects
}

// deleted lists the chunks in one location whose rows went away between two views.
func deleted(before, after fsm.View, s3Dir string) (gone []fsm.Blob) {
	for b := range fsm.Blobs.Scan(before, "", "") {
		if now, _ := fsm.Blobs.Get(after, b.Key()); b.Object != now.Object && b.S3Dir == s3Dir {
			gone = append(gone, b)
		}
	}
	return gone
}

// sweep deletes the files that have no row in view, which was current at asOf, and
// returns the rows that have no file.
func (s *Store) sweep(last, view fsm.View, asOf time.Time) (missing map[string]fsm.Blob, err error) {
	for _, b := range deleted(last, view, "") {
		s.objects.remove(b.Object)
	}
	entries, err := os.ReadDir(string(s.objects))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	missing = objectsOf(view, "")
	for _, entry := range entries {
		if _, ok := missing[entry.Name()]; ok {
			delete(missing, entry.Name())
		} else if info, err := entry.Info(); err == nil && asOf.Sub(info.ModTime()) > orphanAge {
			s.objects.remove(entry.Name())
		}
	}
	return missing, nil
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
			_, sealed, err := s.loadChunk(ctx, nil, b, inBackground(b))
			// loadChunk stores only on a voter, and not what it found in the cache.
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
	for object := range objectsOf(s.host.State.View(), "") {
		if !s.objects.has(object) {
			n++
		}
	}
	return n
}
