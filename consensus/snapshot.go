package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jpillora/backoff"
)

// snapshotByBytes takes a snapshot whenever enough was applied since the last.
// The first one waits, too: what is replayed after a start counts, and when a
// whole cluster starts every node would write a snapshot just when the first
// writes come, and all at the same time.
func (g *Group) snapshotByBytes(ctx context.Context) {
	least := g.cfg.Snapshot.Pause
	pause(ctx, least*time.Duration(1+min(snapshotTurn(g.id, g.servers()), mostTurns)))
	g.snapshotLongLog(ctx)
	afterFailure := backoff.Backoff{Min: 2 * least, Max: 32 * least} // a full disk stays full for a while
	for ctx.Err() == nil {                                           // a select may choose the other case all the same
		select {
		case <-g.applier.snapAsk:
		case <-ctx.Done():
			return
		}
		servers := g.servers()
		if g.applier.bytes.Load() < snapshotBytes(g.applier.snapshotThreshold(), snapshotTurn(g.id, servers), len(servers)) {
			continue // just taken by hand, or others come first; every entry asks again
		}
		wait := least
		if err := g.Snapshot(ctx); err == nil {
			afterFailure.Reset()
		} else if ctx.Err() == nil {
			wait = afterFailure.Duration()
			g.log.Warn("snapshot failed: the log grows until one succeeds", "error", err, "next_try_in", wait)
		}
		pause(ctx, wait)
	}
}

// snapshotLongLog takes a snapshot if the library's threshold of entries is passed.
// The library itself first looks minutes after a start: a node that never lives so
// long would replay more with every start.
func (g *Group) snapshotLongLog(ctx context.Context) {
	if ctx.Err() != nil || g.sinceSnapshot() < g.cfg.Snapshot.Entries {
		return
	}
	if err := g.Snapshot(ctx); err != nil && ctx.Err() == nil {
		g.log.Warn("snapshot failed: the log grows until one succeeds", "error", err)
	}
}

// sinceSnapshot is how many entries were applied after the newest snapshot.
func (g *Group) sinceSnapshot() uint64 {
	applied := g.AppliedIndex()
	return applied - min(g.link.newest.end(), applied)
}

// mostTurns bounds how long the last node of a large cluster waits, and with that
// its log: writes wait for voters alone, and there are few.
const mostTurns = 4

// snapshotTurn is how many servers take their snapshots before this one: all
// apply the same entries, and would all stop for breath at once.
func snapshotTurn(self string, servers []raft.Server) (before int) {
	for _, s := range servers {
		if string(s.ID) < self {
			before++
		}
	}
	return before
}

// snapshotBytes is after how many bytes a server takes its snapshot: the first
// at the threshold, the others spread over half as much again.
func snapshotBytes(threshold int64, turn, servers int) int64 {
	return threshold + threshold/2*int64(turn)/int64(max(1, servers))
}

// Snapshot takes a snapshot now. With nothing applied it does nothing. If ctx
// ends first the snapshot goes on.
func (g *Group) Snapshot(ctx context.Context) error {
	err := g.takeSnapshot(ctx)
	if g.cfg.OnSnapshot != nil && ctx.Err() == nil {
		g.cfg.OnSnapshot(err)
	}
	return err
}

func (g *Group) takeSnapshot(ctx context.Context) error {
	if err := g.trail(); err != nil {
		return fmt.Errorf("consensus: take a snapshot: %w", err)
	}
	done := make(chan error, 1)
	go func() {
		done <- g.afterConfigChange(ctx, func() error { return releasable(g.raft.Snapshot(), g.dead).Error() })
	}()
	select {
	case err := <-done:
		if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			g.metrics.snapshots.WithLabelValues("error").Inc()
			return fmt.Errorf("consensus: take a snapshot: %w", err)
		}
		g.metrics.snapshots.WithLabelValues("ok").Inc()
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

const (
	configRetry   = 10 * time.Millisecond
	configTimeout = 10 * time.Second // a change of members takes one commit
)

// afterConfigChange repeats a snapshot or a restore that the library refuses because
// a change of members is in flight. That refusal has no type, and comes before the
// library has read or stored anything.
func (g *Group) afterConfigChange(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, configTimeout)
	defer cancel()
	for {
		err := try()
		if err == nil || !strings.Contains(err.Error(), "wait until the configuration entry") {
			return err
		}
		select {
		case <-time.After(configRetry):
		case <-ctx.Done():
			return err
		case <-g.dead:
			return ErrStopped
		}
	}
}

const (
	// trailingBytes of the log stay behind a snapshot at most: the library counts
	// entries, and as many as a slow follower needs of small ones are gigabytes of
	// large ones.
	trailingBytes = 256 << 20
	leastTrailing = 256 // for a follower that is a few seconds behind
)

// trail tells the library how many entries the next snapshot leaves in the log.
func (g *Group) trail() error {
	rc := g.raft.ReloadableConfig()
	n := trailingLogs(g.cfg.Snapshot.TrailingLogs, g.applier.bytes.Load(), g.sinceSnapshot())
	if n == rc.TrailingLogs {
		return nil
	}
	rc.TrailingLogs = n
	if err := g.raft.ReloadConfig(rc); err != nil {
		return fmt.Errorf("keep %d entries in the log: %w", n, err)
	}
	return nil
}

// trailingLogs is how many entries may stay if the last ones had so many bytes.
func trailingLogs(most uint64, bytes int64, entries uint64) uint64 {
	if bytes <= 0 || entries == 0 {
		return most
	}
	return min(most, max(leastTrailing, uint64(trailingBytes/float64(bytes)*float64(entries))))
}

// inOffice returns an error unless this node leads in a term.
func (g *Group) inOffice(term uint64) error {
	if of := g.leadership.office.Load(); of == nil || of.term != term {
		return g.notLeader()
	}
	return nil
}

// Hold returns when all that was proposed here and answered is in this node's
// state, and keeps later proposals in the queue until release is called. It is for
// whoever makes the state that Restore will put in place of this one: what is
// acknowledged between the two would be undone. Leader only; what another leader
// acknowledges is not held, so that Restore asks for the term. Shutdown waits for the
// release.
func (g *Group) Hold(ctx context.Context) (term uint64, release func(), err error) {
	release, err = g.proposer.hold(ctx)
	if err != nil {
		return 0, nil, err
	}
	of := g.leadership.office.Load()
	if of == nil {
		release()
		return 0, nil, g.notLeader()
	}
	return of.term, release, nil
}

// Restore replaces the state of the whole group by a snapshot as the state
// machine writes it (not compressed), of size bytes. Leader only, and only in the
// term that Hold returned; entries in flight get
// ErrUnknownOutcome. The snapshot is read twice: once to check it, because a
// bad one that is stored would stop every node, one after the other. If ctx
// ends first the restore goes on, so it should not be short.
func (g *Group) Restore(ctx context.Context, term uint64, size int64, r io.ReadSeeker) error {
	if err := g.inOffice(term); err != nil {
		return err
	}
	if g.cfg.CheckSnapshot == nil {
		return errors.New("consensus: restore: Config.CheckSnapshot is not set")
	}
	if err := g.cfg.CheckSnapshot(io.LimitReader(r, size)); err != nil {
		return fmt.Errorf("consensus: restore: the snapshot is not usable: %w", err)
	}
	if _, err := r.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("consensus: restore: rewind the snapshot: %w", err)
	}
	// The index is not known before raft has chosen it; the entry with no
	// commands below carries it past.
	header := snapshotHeader(magicPlain, 0)
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: int64(len(header)) + size}
	select {
	case g.restoring <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-g.dead:
		return ErrStopped
	}
	done := make(chan error, 1)
	go func() {
		defer func() { <-g.restoring }()
		var deposed error
		err := g.afterConfigChange(ctx, func() error {
			if deposed = g.inOffice(term); deposed != nil { // the check took its time
				return deposed
			}
			return g.raft.Restore(meta, io.MultiReader(bytes.NewReader(header), io.LimitReader(r, size)), 0)
		})
		if deposed != nil {
			done <- deposed
			return
		}
		if err == nil {
			err = releasable(g.raft.Apply(g.cfg.EncodeBatch(g.proposer.stamp(), nil), 0), g.dead).Error()
			if err != nil { // the office ended after the snapshot was stored
				err = fmt.Errorf("%w (%w)", ErrUnknownOutcome, err)
			}
		} else if errors.Is(err, raft.ErrLeadershipLost) || errors.Is(err, raft.ErrNotLeader) {
			err = fmt.Errorf("%w (%w)", ErrUnknownOutcome, err) // the library does not say how far it came
		}
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("consensus: restore: %w", err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("consensus: restore goes on in the background: %w", ctx.Err())
	case <-g.dead:
		return ErrStopped
	}
}
