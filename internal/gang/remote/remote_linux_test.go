package remote

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/sys/unix"
)

var callerIP, listenerIP = [4]byte{127, 0, 0, 2}, [4]byte{127, 0, 0, 3}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func listen(t *testing.T) Address {
	l := must(Listen(Address{IP: listenerIP}))
	t.Cleanup(func() { l.Close() })
	go l.Serve([]string{"PATH=/usr/bin:/bin", "OWNER=listener"}, func(question string, respond func(string)) { respond(question + "!") })
	return l.Address
}

func shell(script string) Request { return Request{Command: []string{"/bin/sh", "-c", script}} }

func start(t *testing.T, request Request, streams Streams) *Command {
	conn := must(Dial(callerIP, listen(t), 0))
	t.Cleanup(func() { conn.Close() })
	return Start(conn, request, streams)
}

func pipe(t *testing.T) (*bufio.Reader, *os.File) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	return bufio.NewReader(r), w
}

// watch reads a process ID, and returns a function that reports whether that process ends within a timeout.
func watch(t *testing.T, output *bufio.Reader) (ends func(time.Duration) bool) {
	var pid int
	must(fmt.Fscanln(output, &pid))
	fd := must(unix.PidfdOpen(pid, 0))
	t.Cleanup(func() {
		_ = unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0)
		unix.Close(fd)
	})
	return func(timeout time.Duration) bool {
		for {
			ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(timeout.Milliseconds()))
			if err != unix.EINTR {
				return ready > 0
			}
		}
	}
}

func TestEveryByteAndTheExitCodeArrive(t *testing.T) {
	input := make([]byte, 3<<20)
	must(rand.NewChaCha8([32]byte{}).Read(input))
	var out, errs, control bytes.Buffer
	request := shell(`cat; printf %s "$OWNER $PWD" >&2; cat <&3 >&4; exit 7`)
	request.Environ, request.Dir, request.Control = []string{"PATH=/usr/bin:/bin", "OWNER=\xff"}, "/usr", true
	streams := Streams{Stdin: bytes.NewReader(input), Stdout: &out, Stderr: &errs, ControlInput: strings.NewReader("order"), ControlOutput: &control}
	status, err := start(t, request, streams).Wait()
	if err != nil || status.ExitStatus() != 7 || !bytes.Equal(out.Bytes(), input) || errs.String() != "\xff /usr" || control.String() != "order" {
		t.Errorf("got %v, %v, %d bytes, %q and %q", status, err, out.Len(), &errs, &control)
	}
}

func TestMemberReachesItsOwnListenerButItsNodeDoesNot(t *testing.T) {
	at := listen(t)
	var out bytes.Buffer
	_, err := Start(must(Dial(at.IP, at, 0)), shell("echo $OWNER"), Streams{Stdout: &out}).Wait()
	if err != nil || out.String() != "listener\n" {
		t.Errorf("the member got %q, %v", &out, err)
	}
	if _, err := Start(must(connect(at.IP, at)), shell("true"), Streams{}).Wait(); err == nil {
		t.Error("a forwarded connection has run a command")
	}
}

func TestListenerRespondsItself(t *testing.T) {
	if got, err := Ask(must(Dial(callerIP, listen(t), 0)), "here"); got != "here!" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

type endless struct{ read atomic.Int64 }

func (e *endless) Read(b []byte) (int, error) {
	e.read.Add(int64(len(b)))
	return len(b), nil
}

func TestFullStreamsDelayNoSignal(t *testing.T) {
	_, unread := pipe(t)
	errs, errsEnd := pipe(t)
	input := &endless{}
	c := start(t, shell(`trap 'echo got >&2' USR1; head -c 100000 /dev/zero; echo $$ >&2; yes; exec sleep 600`), Streams{Stdin: input, Stdout: unread, Stderr: errsEnd})
	watch(t, errs)
	got := make(chan struct{})
	go func() {
		defer close(got)
		for line := ""; line != "got\n"; {
			line = must(errs.ReadString('\n'))
		}
	}()
	c.Signal(syscall.SIGUSR1)
	for waiting := true; waiting; {
		select {
		case <-got:
			waiting = false
		case <-time.After(100 * time.Millisecond): // the shell runs its trap only once yes has got one too
			c.Signal(syscall.SIGUSR1)
		}
	}
	if read := input.read.Load(); read > 2<<20 {
		t.Errorf("%d bytes were read for a command that reads nothing", read)
	}
}

func TestSignalEndsACommand(t *testing.T) {
	c := start(t, Request{Command: []string{"/bin/sleep", "600"}}, Streams{})
	c.Signal(syscall.SIGTERM)
	if status, err := c.Wait(); err != nil || status.Signal() != syscall.SIGTERM {
		t.Errorf("got %v, %v", status, err)
	}
}

func TestCommandEndsWithItsCaller(t *testing.T) {
	out, outEnd := pipe(t)
	c := start(t, shell(`trap '' HUP TERM; sleep 600 & echo $!; wait`), Streams{Stdout: outEnd})
	ends := watch(t, out)
	c.conn.Close()
	if !ends(time.Minute) {
		t.Error("the command's child still runs")
	}
	if _, err := c.Wait(); err == nil {
		t.Error("a lost connection looks like an exit")
	}
}

// Open MPI's daemons rely on this.
func TestDaemonOutlivesItsCommand(t *testing.T) {
	out, outEnd := pipe(t)
	c := start(t, shell(`sleep 600 >/dev/null 2>&1 & echo $!`), Streams{Stdout: outEnd})
	ends := watch(t, out)
	must(c.Wait())
	if ends(50 * time.Millisecond) {
		t.Error("the daemon was killed")
	}
}

func TestCommandNoticesThatNobodyReads(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	r.Close()
	if status, err := start(t, shell("exec yes"), Streams{Stdout: w}).Wait(); err != nil || status.Signal() != syscall.SIGPIPE {
		t.Errorf("got %v, %v", status, err)
	}
}

func TestFailuresDoNotLookLikeSuccess(t *testing.T) {
	full := must(os.OpenFile("/dev/full", os.O_WRONLY, 0))
	defer full.Close()
	for want, c := range map[string]*Command{
		"no such file":  start(t, Request{Command: []string{"/absent"}}, Streams{Stdin: &endless{}}),
		"no space left": start(t, shell("echo result"), Streams{Stdout: full}),
		"bad disk":      start(t, shell("cat"), Streams{Stdin: iotest.ErrReader(errors.New("bad disk"))}),
	} {
		if _, err := c.Wait(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestDialWaitsForTheListener(t *testing.T) {
	// A socket that is bound but does not listen keeps the port, and refuses connections.
	fd := must(unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
	defer unix.Close(fd)
	must(0, unix.Bind(fd, Address{IP: listenerIP}.sockaddr()))
	at := Address{listenerIP, must(unix.Getsockname(fd)).(*unix.SockaddrInet4).Port}
	if _, err := Dial(callerIP, at, time.Millisecond); !errors.Is(err, unix.ECONNREFUSED) {
		t.Fatalf("without a listener: %v", err)
	}
	time.AfterFunc(20*time.Millisecond, func() { must(0, unix.Listen(fd, 1)) })
	must(Dial(callerIP, at, time.Minute)).Close()
}

func FuzzLink(f *testing.F) {
	seed := bytes.NewBufferString(greeting)
	for _, value := range []any{shell("true"), message{Data: []byte("a")}, message{Kind: kindEOF}, message{Kind: kindUnread, Stream: 1}, message{Kind: kindWritten}} {
		must(0, Encode(seed, value))
	}
	f.Add(seed.Bytes())
	f.Add([]byte("GET / HTTP/1.1\r\nHost: member-0\r\n\r\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		l, _, err := readRequest(bytes.NewBuffer(bytes.Clone(text)))
		if err != nil {
			return
		}
		for err == nil {
			_, err = l.receive()
		}
		l.finish()
		must(0, l.copyTo(stdin, io.Discard))
	})
}
