package consensus

import (
	"errors"

	"github.com/hashicorp/raft"
)

// A leader that has missed an answer sends again what a follower has long applied, and
// perhaps dropped from its log. The library refuses entries in front of its log, so that
// the leader goes further and further back, and sends its snapshot. That it installs,
// however old: the state goes back to where the log does not reach, and the next commit
// panics. So what a follower has applied is acknowledged here, as committed entries are
// the same everywhere (Ongaro, "Consensus: Bridging Theory and Practice", 5.1).

// covered reports whether a leader's entry is in the newest snapshot.
func (l *link) covered(entry position) bool {
	at := l.newest.at.Load()
	// An entry of a later term is none of its own: it is of a restore that was never
	// committed, see newest.
	if at == nil || entry.index > at.index || entry.term > at.term {
		return false
	}
	// With a tail that conflicts with it, what follows would be refused for ever, and no
	// snapshot would come by which installs could notice.
	var e raft.Log
	err := l.log.GetLog(at.index, &e)
	return errors.Is(err, raft.ErrLogNotFound) || err == nil && e.Term == at.term
}

// uncovered is a request that begins in front of the log without the entries that the
// newest snapshot has. Any other one is returned as it is.
func (l *link) uncovered(cmd *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	end := l.newest.end()
	if cmd.PrevLogEntry >= end || len(cmd.Entries) == 0 {
		return cmd
	}
	if first, err := l.log.FirstIndex(); err != nil || first != 0 && first <= max(cmd.PrevLogEntry, 1) {
		return cmd
	}
	n := min(end-cmd.PrevLogEntry, uint64(len(cmd.Entries)))
	last := cmd.Entries[n-1]
	if !l.covered(position{last.Term, last.Index}) {
		return cmd
	}
	own := *cmd // others may read the same one
	if own.Entries = cmd.Entries[n:]; len(own.Entries) == 0 {
		own.PrevLogEntry, own.PrevLogTerm, own.LeaderCommitIndex = 0, 0, 0 // a heartbeat
		return &own
	}
	own.PrevLogEntry, own.PrevLogTerm = last.Index, last.Term
	// The library commits up to the end of its log, whatever the request has shown of it.
	own.LeaderCommitIndex = min(cmd.LeaderCommitIndex, own.Entries[len(own.Entries)-1].Index)
	return &own
}

// passed reports whether raft has sent the state a leader's entry, and later ones.
func (l *link) passed(entry position) bool {
	if entry.index < l.newest.end() {
		return l.covered(entry)
	}
	var e raft.Log
	return entry.index < l.raft.AppliedIndex() && l.log.GetLog(entry.index, &e) == nil && e.Term == entry.term
}

// declines answers a snapshot that would take the state back as if it were installed,
// without reading it, and reports whether the request was one.
func (l *link) declines(rpc raft.RPC) bool {
	cmd, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	if !ok {
		return false
	}
	// The request before may still be taking the state past this one. Raft takes one at
	// a time, and turns an empty one away without a word.
	l.hand(nil)
	if !l.passed(position{cmd.LastLogTerm, cmd.LastLogIndex}) {
		return false
	}
	// A leader of a later term tries again; by then its heartbeat has brought that term.
	term := l.raft.CurrentTerm()
	select {
	case rpc.RespChan <- raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: l.header(), Term: term, Success: term == cmd.Term}}:
	default: // see refuse
	}
	return true
}
