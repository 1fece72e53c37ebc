package remote

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"syscall"
)

// Request describes a command. Its texts may hold any byte but NUL.
type Request struct {
	Command []string // it starts with the program's path
	Environ []string // if empty, the listener's
	Dir     string   // if empty, the listener's
	// Control gives the command the pipes ControlInput and ControlOutput.
	Control bool

	// Question is set instead of all others by Ask.
	Question string
}

func (r *Request) streams() int {
	if r.Control {
		return streamCount
	}
	return ControlInput
}

// Streams are the caller's ends of a command's pipes. A nil input is empty, and a nil output is discarded.
// A read of an input may still be in progress when the command is over.
type Streams struct {
	Stdin, ControlInput           io.Reader
	Stdout, Stderr, ControlOutput io.Writer
}

// Command is one that runs in another member.
type Command struct {
	link *link
	conn io.Closer
	done chan struct{}

	status syscall.WaitStatus
	mu     sync.Mutex
	err    error // the first
}

func sendRequest(conn io.ReadWriter, request Request) *link {
	// If these fail, so does the next read.
	_, _ = io.WriteString(conn, greeting)
	_ = Encode(conn, &request)
	return newLink(conn)
}

// Ask takes over a connection from Dial, and returns the response of the listener's own Handler.
func Ask(conn io.ReadWriteCloser, question string) (response string, err error) {
	defer conn.Close()
	err = sendRequest(conn, Request{Question: question}).decoder.Decode(&response)
	return response, err
}

// Start takes over a connection from Dial. Wait reports any failure.
func Start(conn io.ReadWriteCloser, request Request, streams Streams) *Command {
	c := &Command{link: sendRequest(conn, request), conn: conn, done: make(chan struct{})}
	inputs := map[int]io.Reader{stdin: streams.Stdin, ControlInput: streams.ControlInput}
	outputs := map[int]io.Writer{stdout: streams.Stdout, stderr: streams.Stderr, ControlOutput: streams.ControlOutput}
	var copies sync.WaitGroup
	for stream := range request.streams() {
		if isInput(stream) {
			go c.sendInput(stream, inputs[stream])
		} else {
			copies.Go(func() { c.receiveOutput(stream, outputs[stream]) })
		}
	}
	go func() {
		defer close(c.done)
		c.awaitExit()
		conn.Close()
		c.link.finish()
		copies.Wait()
	}()
	return c
}

// sendInput kills the command rather than let it take a part of its input for all of it.
func (c *Command) sendInput(stream int, input io.Reader) {
	if input == nil {
		input = strings.NewReader("")
	}
	if err := c.link.copyFrom(stream, input); err != nil {
		c.fail(err)
		c.conn.Close()
	}
}

func (c *Command) receiveOutput(stream int, output io.Writer) {
	if output == nil {
		output = io.Discard
	}
	err := c.link.copyTo(stream, output)
	if !errors.Is(err, syscall.EPIPE) { // the command gets that itself
		c.fail(err)
	}
}

func (c *Command) awaitExit() {
	switch m, err := c.link.receive(); {
	case err != nil:
		c.fail(fmt.Errorf("the connection ended before the command: %w", err))
	case m.Kind == kindExit:
		c.status = syscall.WaitStatus(m.Number)
	case m.Kind == kindFailure:
		c.fail(errors.New(string(m.Data)))
	default:
		c.fail(errProtocol)
	}
}

func (c *Command) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = cmp.Or(c.err, err)
}

// Signal sends one to the command's process group.
func (c *Command) Signal(signal syscall.Signal) {
	c.link.send(message{Kind: kindSignal, Number: int(signal)})
}

// Wait returns once all output has been written. After an error, the status means nothing.
func (c *Command) Wait() (syscall.WaitStatus, error) {
	<-c.done
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status, c.err
}
