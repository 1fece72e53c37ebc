package consensus

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"
)

// A start without a leader.
//
// Raft does not store the commit index, so a server that starts alone would have only its
// newest snapshot, or no state at all: it could not even authenticate the operator who
// asks what is wrong. It therefore stores from time to time how far it has applied, and
// applies that much by itself if no leader appears. A committed entry stays committed, so
// a position that is out of date is only less useful.

// keyApplied is where the stable store has that position.
var keyApplied = []byte("LastApplied")

// appliedEvery heartbeat timeouts the position is stored, if it has moved. An election
// takes fewer.
const appliedEvery = 4

func (p position) encode() []byte {
	return binary.BigEndian.AppendUint64(encodeNumber(p.term), p.index)
}

// storedApplied returns the stored position, or zero if the log does not have that entry.
func (g *Group) storedApplied() position {
	b, err := g.cfg.Stable.Get(keyApplied)
	if err != nil || len(b) != len(position{}.encode()) {
		return position{}
	}
	stored := position{term: binary.BigEndian.Uint64(b), index: binary.BigEndian.Uint64(b[8:])}
	if g.positionOf(stored.index) != stored {
		return position{}
	}
	return stored
}

// Replaying reports whether this node has yet to apply entries that it had applied before its start.
func (g *Group) Replaying() bool { return g.AppliedIndex() < g.storedApplied().index }

// positionOf returns zero for an entry that is not in the log.
func (g *Group) positionOf(index uint64) position {
	var entry raft.Log
	if err := g.overlap.GetLog(index, &entry); err != nil {
		return position{}
	}
	return position{entry.Term, index}
}

// keepApplied stores how far this node has applied, and returns there after a start.
func (g *Group) keepApplied(ctx context.Context, stored position) {
	tick := time.NewTicker(appliedEvery * g.cfg.Timing.Heartbeat)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		switch applied := g.AppliedIndex(); {
		case applied > stored.index:
			at := g.positionOf(applied)
			if at.index > 0 && g.storeApplied(ctx, at) {
				stored = at
			}
		case applied < stored.index && g.Leader().ID == "":
			g.link.commit(ctx, stored)
		}
	}
}

// storeApplied reports whether it has. The store reports its own failures.
func (g *Group) storeApplied(ctx context.Context, at position) bool {
	if g.cfg.Writable != nil && g.cfg.Writable() != nil {
		return false
	}
	done := make(chan error, 1)
	go func() { done <- g.cfg.Stable.Set(keyApplied, at.encode()) }()
	select {
	case err := <-done:
		return err == nil
	case <-ctx.Done(): // a stalled disk must not hold up Shutdown
		return false
	}
}

// commit tells raft that an entry is committed, as a leader would. The request names no
// leader, and raft ignores it unless its log has that entry.
func (l *link) commit(ctx context.Context, entry position) {
	request := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		Term:      l.raft.CurrentTerm(), PrevLogEntry: entry.index, PrevLogTerm: entry.term, LeaderCommitIndex: entry.index,
	}
	select {
	case l.consumer <- raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-ctx.Done():
	}
}
