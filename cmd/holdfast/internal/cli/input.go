package cli

import (
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/term"
)

// errInterrupted is the end of a read that a signal cut short.
var errInterrupted = errors.New("interrupted")

// Input is standard input until ctx ends. A signal only ends ctx, while a read of a
// terminal or of an open pipe can go on for ever.
type Input struct {
	Ctx  context.Context
	From io.Reader
}

// MaxRead is what a pipe holds: longer reads would get no more.
const MaxRead = 64 << 10

func (i *Input) Read(b []byte) (int, error) {
	own := make([]byte, min(len(b), MaxRead)) // b is the caller's again if this is left
	var n int
	var err error
	if !i.await(func() { n, err = i.From.Read(own) }) {
		return 0, errInterrupted
	}
	return copy(b, own[:n]), err
}

// Hidden reads a line that the terminal does not show.
func (i *Input) Hidden() (string, error) {
	f, ok := i.From.(*os.File)
	if !ok {
		return "", errors.New("standard input is not a terminal")
	}
	fd := int(f.Fd())
	shown, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	var line []byte
	if !i.await(func() { line, err = term.ReadPassword(fd) }) {
		return "", errors.Join(errInterrupted, term.Restore(fd, shown))
	}
	return string(line), err
}

// await tells whether read ended before ctx. Otherwise read is left to itself, and
// what it sets must not be looked at.
func (i *Input) await(read func()) bool {
	if i.Ctx.Err() != nil {
		return false
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		read()
	}()
	select {
	case <-done:
		return true
	case <-i.Ctx.Done():
		return false
	}
}
