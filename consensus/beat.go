package consensus

import "github.com/hashicorp/raft"

// Heartbeats have a way of their own into raft, past its main goroutine, so that
// a slow disk does not make a follower doubt its leader. There the library also
// follows a new leader: it writes state and term while the main goroutine may be a
// candidate that waits for votes. A late vote of the older term then makes it the
// leader of a term that somebody else leads (hashicorp/raft issue 695). So only a
// heartbeat that changes neither goes that way, and neither changes while it is
// on it: the term cannot grow (ballot.SetUint64), and no candidate wins without.

// heartbeat hands one on to raft: by the short way, or like every other request.
func (l *link) heartbeat(rpc raft.RPC, short func(raft.RPC)) {
	if l.cutOff.Load() {
		refuse(rpc, errCut)
		return
	}
	l.ear.heard.Add(1)
	if l.beat(rpc, short) {
		return
	}
	if request, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		l.noteLeader(request)
	}
	select {
	case l.consumer <- rpc:
	case <-l.stop:
		refuse(rpc, errCut)
	}
}

// beat takes the short way if the heartbeat is of the leader that this node has.
func (l *link) beat(rpc raft.RPC, short func(raft.RPC)) bool {
	cmd, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || !l.started.Load() {
		return false
	}
	b := l.log.ballot
	b.beats.RLock()
	defer b.beats.RUnlock()
	if l.raft.State() != raft.Follower || cmd.Term != l.raft.CurrentTerm() || b.ahead(cmd.Term) {
		return false
	}
	short(rpc)
	return true
}
