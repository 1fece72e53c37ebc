package fsm

import "holdfast/fsm/internal/wire"

// envelope is a Command as it is read: everything aliases the input.
type envelope struct {
	version   uint8
	kind      CommandType
	requestID RequestID
	principal []byte
	body      []byte
}

// decodeEnvelope reads a command up to its body. The body is the last field,
// so it is what is left: decoding it proves that it is one whole item.
func decodeEnvelope(b []byte) (e envelope, err error) {
	w := wire.NewReader(b)
	if len(b) > MaxCommandBytes {
		w.Fail("a command of %d bytes is over the limit of %d", len(b), MaxCommandBytes)
	}
	f := w.Fields()
	for f.Next(&w) {
		switch f.Key {
		case 1:
			e.version = uint8(w.Uint(255))
		case 2:
			e.kind = CommandType(w.Uint(255))
		case 3:
			if id := w.Bytes(len(e.requestID)); len(id) == len(e.requestID) {
				e.requestID = RequestID(id)
			} else {
				w.Fail("a request ID has %d bytes, want %d", len(id), len(e.requestID))
			}
		case 4:
			e.principal = w.Text(maxNameBytes)
		case 5:
			e.body = w.Rest()
			if f.Last() {
				return e, w.Err()
			}
			w.Raw(len(b))
		default:
			f.Unknown(&w, "the command")
		}
	}
	return e, w.End()
}

// submission is a Submission as it is read.
type submission struct {
	encodedShape []byte
	spec         []byte
	shape        *shape
}

// decodeSubmit appends a Submit's tasks, which alias the input, to subs.
func decodeSubmit(b []byte, subs []submission) ([]submission, error) {
	w := wire.NewReader(b)
	f := w.Fields()
	for f.Next(&w) {
		if f.Key != 1 {
			f.Unknown(&w, "submit")
			break
		}
		for n := w.Array(MaxTasksPerSubmit); n > 0 && w.Err() == nil; n-- {
			var s submission
			var before []byte
			if len(subs) > 0 {
				before = subs[len(subs)-1].encodedShape
			}
			sf := w.Fields()
			for sf.Next(&w) {
				switch sf.Key {
				case 1:
					s.encodedShape = w.RawLike(before, maxShapeBytes)
				case 2:
					s.spec = w.Raw(MaxSpecBytes)
				default:
					sf.Unknown(&w, "a submission")
				}
			}
			if w.Err() == nil && (s.encodedShape == nil || len(s.spec) == 0 || s.spec[0]>>5 != wire.MajorMap) {
				w.Fail("a submission lacks its shape or its spec")
			}
			subs = append(subs, s)
		}
	}
	if w.Err() == nil && len(subs) == 0 {
		w.Fail("submit has no task")
	}
	return subs, w.End()
}

// decodeAssign appends an Assign's assignments to as. Node IDs alias the
// input through intern, which maps them to known nodes.
func decodeAssign(b []byte, as []assignment, find func([]byte) *node) ([]assignment, error) {
	w := wire.NewReader(b)
	f := w.Fields()
	for f.Next(&w) {
		if f.Key != 1 {
			f.Unknown(&w, "assign")
			break
		}
		for n := w.Array(MaxTasksPerSubmit); n > 0 && w.Err() == nil; n-- {
			var a assignment
			af := w.Fields()
			for af.Next(&w) {
				switch af.Key {
				case 1:
					a.task = TaskID(w.Uint(maxTaskID))
				case 2:
					a.attempt = uint32(w.Uint(1<<32 - 1))
				case 3:
					a.node = find(w.Text(maxNameBytes))
				default:
					af.Unknown(&w, "an assignment")
				}
			}
			as = append(as, a)
		}
	}
	if w.Err() == nil && len(as) == 0 {
		w.Fail("assign has no assignment")
	}
	return as, w.End()
}

// assignment is an Assignment as it is read; node is nil if unknown.
type assignment struct {
	task    TaskID
	attempt uint32
	node    *node
}

// maxTaskID keeps IDs far from overflow.
const maxTaskID = 1 << 62

// decodeReport reads a Report, its reports appended to rs. Only strings and
// tails of results are copied out of the input.
func decodeReport(b []byte, rs []AttemptReport) (node []byte, incarnation uint64, _ []AttemptReport, err error) {
	w := wire.NewReader(b)
	f := w.Fields()
	for f.Next(&w) {
		switch f.Key {
		case 1:
			node = w.Text(maxNameBytes)
		case 2:
			incarnation = w.Uint(1<<64 - 1)
		case 3:
			for n := w.Array(MaxTasksPerSubmit); n > 0 && w.Err() == nil; n-- {
				var r AttemptReport
				rf := w.Fields()
				for rf.Next(&w) {
					switch rf.Key {
					case 1:
						r.Task = TaskID(w.Uint(maxTaskID))
					case 2:
						r.Attempt = uint32(w.Uint(1<<32 - 1))
					case 3:
						r.Result = readAttemptResult(&w)
					case 310:
						r.Unstarted = w.Bool()
					case 920:
						r.Ticket = w.Uint(1<<64 - 1)
					case 921:
						r.Next = TaskID(w.Uint(maxTaskID))
					default:
						rf.Unknown(&w, "an attempt's report")
					}
				}
				if w.Err() == nil && !reportable(r.Result.Reason) {
					w.Fail("%s is not a reason that a worker reports", r.Result.Reason)
				}
				rs = append(rs, r)
			}
		default:
			f.Unknown(&w, "report")
		}
	}
	if w.Err() == nil && len(rs) == 0 {
		w.Fail("report is empty")
	}
	return node, incarnation, rs, w.End()
}

// reportable says whether a worker can say that an attempt ended so.
func reportable(r EndReason) bool {
	return r > EndNone && r <= lastReason && r != EndQueueTimeout || r == EndPreempted || r == EndRequeued
}
