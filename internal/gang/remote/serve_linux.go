package remote

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Handler serves Ask, which needs no process. respond returns once the response has arrived, or after respondTimeout.
type Handler func(question string, respond func(string))

const respondTimeout = 2 * time.Second

// Serve runs commands until Close. It gives them environ unless they bring their own. The handler may be nil.
func (l *Listener) Serve(environ []string, handler Handler) {
	for {
		conn, err := l.accept()
		if err != nil {
			return
		}
		go serve(conn, environ, handler)
	}
}

// greetingTimeout frees the connection of a client that waits for another protocol's server to speak first.
const greetingTimeout = 10 * time.Minute

func serve(conn *os.File, environ []string, handler Handler) {
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(greetingTimeout)) // a socket can have one
	l, request, err := readRequest(conn)
	if err != nil {
		return
	}
	_ = conn.SetReadDeadline(time.Time{})
	if len(request.Command) == 0 {
		if handler != nil {
			handler(request.Question, func(response string) {
				_ = Encode(conn, response) // it fails only if the caller has gone
				_ = conn.SetReadDeadline(time.Now().Add(respondTimeout))
				_, _ = io.Copy(io.Discard, conn)
			})
		}
		return
	}
	if len(request.Environ) == 0 {
		request.Environ = environ
	}
	p, err := startProcess(request)
	if err != nil {
		l.send(message{Kind: kindFailure, Data: []byte(err.Error())})
		_, _ = io.Copy(io.Discard, conn) // closing with unread input would reset the connection, and lose the message
		return
	}
	p.relay(l)
}

func readRequest(conn io.ReadWriter) (l *link, request Request, err error) {
	text := make([]byte, len(greeting))
	if _, err := io.ReadFull(conn, text); err != nil || string(text) != greeting {
		return nil, request, cmp.Or(err, errProtocol)
	}
	l = newLink(conn)
	err = l.decoder.Decode(&request)
	return l, request, err
}

// process is a command at the listener's end.
type process struct {
	pid    int
	pipes  []*os.File    // by stream
	exited chan struct{} // it is reaped only later, so that its group's ID cannot be reused

	mu     sync.Mutex
	reaped bool
}

func startProcess(request Request) (*process, error) {
	p := &process{exited: make(chan struct{})}
	attributes := &syscall.ProcAttr{Dir: request.Dir, Env: request.Environ, Sys: &syscall.SysProcAttr{Setsid: true}}
	for stream := range request.streams() {
		ours, theirs, err := os.Pipe()
		if err != nil {
			p.closePipes()
			return nil, err
		}
		if isInput(stream) {
			ours, theirs = theirs, ours
		}
		defer theirs.Close()
		p.pipes, attributes.Files = append(p.pipes, ours), append(attributes.Files, theirs.Fd())
	}
	var err error
	if p.pid, err = syscall.ForkExec(request.Command[0], request.Command, attributes); err != nil {
		p.closePipes()
		return nil, fmt.Errorf("start %s: %w", request.Command[0], err)
	}
	return p, nil
}

func (p *process) closePipes() {
	for _, pipe := range p.pipes {
		pipe.Close()
	}
}

// relay returns when the caller has closed the connection, or no longer waits.
func (p *process) relay(l *link) {
	defer p.closePipes()
	var outputs sync.WaitGroup
	for stream, pipe := range p.pipes {
		// A copy fails only when one end of its pipe has been closed.
		if isInput(stream) {
			go func() {
				defer pipe.Close()
				_ = l.copyTo(stream, pipe)
			}()
			continue
		}
		outputs.Go(func() {
			defer pipe.Close()
			_ = l.copyFrom(stream, pipe)
		})
	}
	go func() {
		p.awaitExit()
		outputs.Wait()
		l.send(message{Kind: kindExit, Number: int(p.reap())})
	}()
	p.relaySignals(l)
	p.signal(syscall.SIGKILL) // before the input is closed, which would look like its end
	l.finish()
}

// relaySignals also returns if the caller is interrupted while only something that the command has left holds the output open.
func (p *process) relaySignals(l *link) {
	for {
		m, err := l.receive()
		if err != nil || m.Kind != kindSignal {
			return
		}
		signal := syscall.Signal(m.Number)
		select {
		case <-p.exited:
			if signal == syscall.SIGINT || signal == syscall.SIGTERM || signal == syscall.SIGHUP {
				return
			}
		default:
		}
		p.signal(signal)
	}
}

func (p *process) signal(signal syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.reaped {
		_ = syscall.Kill(-p.pid, signal) // it fails only for an invalid signal
	}
}

func (p *process) awaitExit() {
	defer close(p.exited)
	for {
		err := unix.Waitid(unix.P_PID, p.pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

func (p *process) reap() syscall.WaitStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reaped = true
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(p.pid, &status, 0, nil); err != nil { // it has exited, so this does not block
		return 1 << 8
	}
	return status
}
