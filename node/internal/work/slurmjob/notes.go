package slurmjob

import (
	"bytes"
	"io"
	"strings"
	"sync/atomic"

	"holdfast/internal/slurm/stepd"
)

// maxNoteBytes is more than any note has. The job can write whatever it likes.
const maxNoteBytes = 1024

// noteReader takes the supervisor's notes, which run from a NUL to a line break, out of its standard output.
type noteReader struct {
	log       io.Writer
	questions chan string
	requeue   atomic.Bool
	step      func(note []byte)

	note []byte // the start of one
}

func (r *noteReader) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if len(r.note) == 0 {
			text, _, _ := bytes.Cut(rest, []byte{0})
			if _, err := r.log.Write(text); err != nil {
				return 0, err
			}
			rest = rest[len(text):]
		}
		part, after, complete := bytes.Cut(rest, []byte{'\n'})
		r.note = append(r.note, part[:min(len(part), maxNoteBytes-len(r.note))]...)
		if complete {
			r.take(string(r.note))
			r.note = r.note[:0]
		}
		rest = after
	}
	return len(p), nil
}

func (r *noteReader) take(note string) {
	if text, ok := strings.CutPrefix(note, stepd.NoteStep); ok {
		r.step([]byte(text))
	}
	switch note {
	case stepd.NoteRequeue, stepd.NoteCancel:
		r.requeue.Store(note == stepd.NoteRequeue)
	case stepd.AskStop, stepd.AskLimits, stepd.AskRecord, stepd.AskCaller:
		select {
		case r.questions <- note:
		default: // the supervisor asks one at a time
		}
	}
}
