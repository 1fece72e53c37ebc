package sessions

import (
	"io"
	"testing"

	"holdfast/client"
)

// stdinSink is a command whose writes all end with err.
type stdinSink struct {
	unstarted
	err error
}

func (s stdinSink) Write(b []byte) (int, error) { return len(b), s.err }

func TestEmptyInputReportsClosedStdinOfOneCommand(t *testing.T) {
	for name, c := range map[string]struct {
		tag          string
		writeErr     error
		eof, refused bool
	}{
		"open":                  {tag: OneCommandTag},
		"closed by the caller":  {tag: OneCommandTag, eof: true, refused: true},
		"closed by the command": {tag: OneCommandTag, writeErr: io.ErrClosedPipe, refused: true},
		"another process":       {eof: true},
	} {
		p := &process{info: client.Process{Tag: c.tag}, handle: stdinSink{err: c.writeErr}, writing: make(chan struct{}, 1)}
		_ = p.input(t.Context(), client.ExecInput{Stdin: []byte("x"), EOF: c.eof})
		err := p.input(t.Context(), client.ExecInput{})
		if (err != nil) != c.refused {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
