package blobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/lib/bufpool"
)

var scrubSetting = settings.Define("storage.scrub_interval", "How often each server verifies each of its chunks.",
	client.Duration(7*day), settings.DurationBetween(time.Second, 365*day))

// scrubStep is the time between two looks at the rows, unless the interval is shorter.
const scrubStep = time.Minute

// scrubDue reports whether a copy's turn falls in (from, to]. Each copy has a fixed
// place in the interval, which spreads the reads evenly and needs no cursor to
// survive a restart.
func scrubDue(node, object string, from, to time.Time, interval time.Duration) bool {
	h := fnv.New64a()
	h.Write([]byte(node + object))
	offset := int64(h.Sum64() % uint64(interval))
	return (from.UnixNano()+offset)/int64(interval) != (to.UnixNano()+offset)/int64(interval)
}

// scrub verifies this server's copies, so that damage is found while an intact copy
// still exists.
func (s *Store) scrub(ctx context.Context) {
	for from := s.host.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(repairPoll):
		}
		interval, to := time.Duration(scrubSetting.Get(s.host.State)), s.host.Now()
		if to.Sub(from).Abs() < min(scrubStep, interval) {
			continue
		}
		if s.counts().onDisk == 0 {
			from = to
			continue
		}
		damaged, replaced := 0, 0
		for b := range fsm.Blobs.Scan(s.host.State.View(), "", "") {
			if b.Object == "" || b.S3Dir != "" || ctx.Err() != nil || !scrubDue(s.host.NodeID, b.Object, from, to, interval) {
				continue
			}
			if found, fixed := s.scrubChunk(ctx, b); found {
				if damaged++; fixed {
					replaced++
				}
			}
		}
		if from = to; damaged > 0 {
			s.emit("storage.damaged", client.SeverityWarning, fmt.Sprintf("found %d damaged chunks on this server and replaced %d: check its disk", damaged, replaced))
		}
	}
}

func (s *Store) scrubChunk(ctx context.Context, b fsm.Blob) (damaged, replaced bool) {
	p, err := s.part(b)
	if err != nil {
		return false, false
	}
	plain := borrow(b.Size)
	defer bufpool.Put(plain)
	verify := func(sealed []byte) error {
		_, err := p.open(plain, bytes.NewReader(sealed))
		return err
	}
	sealed, unreadable := os.ReadFile(s.objects.path(b.Object))
	switch {
	case errors.Is(unreadable, fs.ErrNotExist): // repair's business
		return false, false
	case unreadable == nil && verify(sealed) == nil:
		s.scrubbed.WithLabelValues("intact").Inc()
		return false, false
	}
	s.scrubbed.WithLabelValues("damaged").Inc()
	s.host.Log.Warn("the scrub found a damaged copy of a blob", "file", s.objects.path(b.Object))
	if sealed, err = s.fromPeers(ctx, b.Object, inBackground(b), verify); err == nil && s.keep(b.Object, sealed) == nil {
		return true, true
	}
	if unreadable == nil { // so that it stops counting as a copy; a read error may pass
		s.objects.remove(b.Object)
	}
	return true, false
}
