package fsm

import "holdfast/fsm/internal/wire"

// The records of a snapshot. Tasks and remembered requests are written and
// read by hand, because there are a million of them; the others by the
// library.

// metaRecord is the first record.
type metaRecord struct {
	Index     uint64  `cbor:"1,keyasint"`
	Now       int64   `cbor:"2,keyasint"`
	LastTask  TaskID  `cbor:"3,keyasint"`
	FinishSeq uint64  `cbor:"4,keyasint"`
	Totals    Totals  `cbor:"5,keyasint"`
	Cluster   cluster `cbor:"6,keyasint"`
	Accepted  uint64  `cbor:"7,keyasint"`
}

// nodeRecord is what is kept of a node.
type nodeRecord struct {
	Node       Node              `cbor:"1,keyasint"`
	TokenID    string            `cbor:"2,keyasint,omitempty"`
	Registered bool              `cbor:"3,keyasint,omitempty"`
	Draining   bool              `cbor:"4,keyasint,omitempty"`
	Lost       bool              `cbor:"5,keyasint,omitempty"`
	Stopping   []stoppingAttempt `cbor:"6,keyasint,omitempty"`

	Batches []taskBatch `cbor:"100,keyasint,omitempty"`
}

func (n *node) record() nodeRecord {
	return nodeRecord{n.desc, n.tokenID, n.registered, n.draining, n.lost, n.stopping, n.batches}
}

// appendTask appends a task's record.
func appendTask(b []byte, t *task) []byte {
	f := wire.NewMapWriter(b)
	f.Uint(1, uint64(t.id))
	f.Key(2)
	f.Buf = append(f.Buf, t.shape.key...)
	f.Key(3)
	f.Buf = append(f.Buf, t.spec...)
	f.Text(4, t.owner.name)
	f.Uint(5, uint64(t.state))
	f.Uint(6, uint64(t.reason))
	f.Uint(7, uint64(t.attempt))
	f.Uint(8, uint64(t.failures))
	f.Uint(9, uint64(t.lost))
	if t.node != nil {
		f.Text(10, string(t.node.id))
	}
	f.Int(11, t.submittedAt)
	f.Int(12, t.startedAt)
	f.Int(13, t.finishedAt)
	f.Int(14, t.dueAt)
	f.Int(15, t.waited)
	f.Bool(16, t.ready)
	f.Uint(17, t.index)
	f.Uint(18, t.finishSeq)
	if t.result != nil {
		f.Key(19)
		f.Buf = appendAttemptResult(f.Buf, t.result)
	}
	if t.last != "" {
		f.Text(20, string(t.last))
	}
	if p := t.preempted; p != nil {
		f.Int(360, p.Count)
		f.Int(361, p.LostMillis)
	}
	f.Bool(920, t.early)
	return f.Done()
}

func appendRemembered(b []byte, r *remembered) []byte {
	f := wire.NewMapWriter(b)
	f.Bytes(1, r.id[:])
	f.Uint(2, uint64(r.first))
	f.Uint(3, uint64(r.count))
	return f.Done()
}

func decodeRemembered(b []byte) (r remembered, err error) {
	w := wire.NewReader(b)
	f := w.Fields()
	for f.Next(&w) {
		switch f.Key {
		case 1:
			if id := w.Bytes(len(r.id)); len(id) == len(r.id) {
				r.id = RequestID(id)
			} else {
				w.Fail("a request ID has %d bytes", len(id))
			}
		case 2:
			r.first = TaskID(w.Uint(maxTaskID))
		case 3:
			r.count = uint32(w.Uint(1<<32 - 1))
		default:
			f.Unknown(&w, "the request")
		}
	}
	return r, w.End()
}
