package stdio

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"golang.org/x/sys/unix"
)

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func TestStreamWritesNothingAfterALoss(t *testing.T) {
	for want, write := range map[error]writerFunc{
		io.ErrShortWrite: func(b []byte) (int, error) { return len(b) - 1, nil },
		unix.ENOSPC:      func([]byte) (int, error) { return 0, unix.ENOSPC },
	} {
		var later bytes.Buffer
		s := &Stream{W: write}
		s.write([]byte("lost"))
		s.W = &later
		s.write([]byte("after the gap"))
		if !errors.Is(s.err, want) || later.Len() > 0 {
			t.Errorf("got %v and then wrote %q, want %v", s.err, &later, want)
		}
	}
}

func TestStdinIsSealed(t *testing.T) {
	stdin, err := NewStdin()
	if err != nil {
		t.Fatal(err)
	}
	defer stdin.Close()
	if err := FillStdin(stdin, []byte("input")); err != nil {
		t.Fatal(err)
	}
	_, written := stdin.WriteAt([]byte("x"), 0)
	for change, err := range map[string]error{"write": written, "shrink": stdin.Truncate(1), "grow": stdin.Truncate(100)} {
		if !errors.Is(err, unix.EPERM) {
			t.Errorf("%s: %v", change, err)
		}
	}
}
