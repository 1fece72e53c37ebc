package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSignalAtAPassphraseBringsTheEchoBack(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	n, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPTN)
	if err := errors.Join(err, unix.IoctlSetPointerInt(int(terminal.Fd()), unix.TIOCSPTLCK, 0)); err != nil {
		t.Fatal(err)
	}
	stdin, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer stdin.Close()
	fd := int(stdin.Fd())
	state := func() *unix.Termios {
		s, err := unix.IoctlGetTermios(fd, unix.TCGETS)
		if err != nil {
			panic(err)
		}
		return s
	}
	awaitEcho := func(on uint32) {
		for state().Lflag&unix.ECHO != on {
			runtime.Gosched()
		}
	}

	ctx, signal := context.WithCancel(t.Context())
	go func() {
		awaitEcho(0)
		signal()
	}()
	if _, err := (&Input{ctx, stdin}).Hidden(); !errors.Is(err, errInterrupted) {
		t.Errorf("%v, want %v", err, errInterrupted)
	}
	shown := state()
	if shown.Lflag&unix.ECHO == 0 {
		t.Error("the terminal shows nothing any more")
	}

	// The read that was left brings the echo back too, at its end: the terminal
	// must not go before.
	shown.Lflag &^= unix.ECHO
	if err := unix.IoctlSetTermios(fd, unix.TCSETS, shown); err != nil {
		t.Fatal(err)
	}
	if _, err := terminal.WriteString("\n"); err != nil {
		t.Fatal(err)
	}
	awaitEcho(unix.ECHO)
}
