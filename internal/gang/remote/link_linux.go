package remote

import (
	"errors"
	"io"
	"sync"
	"syscall"
)

// greeting tells this protocol from others, and from its later versions.
const greeting = "holdfast remote 1\n"

// A stream has at most windowChunks that the other end has not yet written.
const chunkBytes, windowChunks = 32 << 10, 4

// The streams are numbered as the command's descriptors.
const (
	stdin = iota
	stdout
	stderr
	// ControlInput and ControlOutput are the descriptors of the two further pipes of Request.Control.
	ControlInput
	ControlOutput
	streamCount
)

func isInput(stream int) bool { return stream == stdin || stream == ControlInput }

type kind uint8

const (
	kindData    kind = iota // Data is the next chunk of Stream
	kindEOF                 // Stream has no more
	kindWritten             // one chunk of Stream has left the window
	kindUnread              // nobody reads Stream any more
	kindSignal              // Number is for the command's process group
	kindExit                // Number is the command's wait status; it follows the end of all output
	kindFailure             // Data says why the command has not started
)

type message struct {
	Kind   kind
	Stream int
	Number int
	Data   []byte
}

var errProtocol = errors.New("the other end has sent an invalid message")

// link is one end of a command's connection.
type link struct {
	decoder Decoder
	streams [streamCount]stream
	closed  chan struct{} // once nothing more arrives

	mu   sync.Mutex // for writes
	conn io.Writer
}

// stream has the state of both directions, and each end uses one.
type stream struct {
	chunks chan []byte // those that have arrived
	ended  bool        // chunks is closed

	inFlight chan struct{} // one for each chunk in the window
	unread   chan struct{} // has room for one
}

func newLink(conn io.ReadWriter) *link {
	l := &link{decoder: NewDecoder(conn), conn: conn, closed: make(chan struct{})}
	for i := range l.streams {
		l.streams[i] = stream{chunks: make(chan []byte, windowChunks), inFlight: make(chan struct{}, windowChunks), unread: make(chan struct{}, 1)}
	}
	return l
}

// send leaves a broken connection for receive to report.
func (l *link) send(m message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = Encode(l.conn, &m)
}

// receive serves the streams until a message arrives that is about the command itself. One goroutine calls it, and then finish.
func (l *link) receive() (message, error) {
	for {
		var m message
		if err := l.decoder.Decode(&m); err != nil {
			return m, err
		}
		if m.Kind >= kindSignal {
			return m, nil
		}
		if m.Stream < 0 || m.Stream >= streamCount {
			return m, errProtocol
		}
		if err := l.streams[m.Stream].take(m); err != nil {
			return m, err
		}
	}
}

func (s *stream) take(m message) error {
	switch {
	case m.Kind == kindData && !s.ended && len(s.chunks) < windowChunks:
		s.chunks <- m.Data
	case m.Kind == kindEOF:
		s.end()
	case m.Kind == kindWritten && len(s.inFlight) > 0:
		<-s.inFlight
	case m.Kind == kindUnread && len(s.unread) == 0:
		s.unread <- struct{}{}
	default:
		return errProtocol
	}
	return nil
}

func (s *stream) end() {
	if !s.ended {
		s.ended = true
		close(s.chunks)
	}
}

// finish lets copyFrom return, and copyTo once it has written what has arrived.
func (l *link) finish() {
	close(l.closed)
	for i := range l.streams {
		l.streams[i].end()
	}
}

// copyFrom sends a stream. After a failure to read, the other end is not told that the stream has ended.
func (l *link) copyFrom(number int, r io.Reader) error {
	s := &l.streams[number]
	for buffer := make([]byte, chunkBytes); ; {
		n, err := r.Read(buffer)
		if n > 0 {
			select {
			case s.inFlight <- struct{}{}:
				l.send(message{Kind: kindData, Stream: number, Data: buffer[:n]})
			case <-s.unread:
				return nil
			case <-l.closed:
				return nil
			}
		}
		if err == io.EOF || errors.Is(err, syscall.EBADF) { // nohup leaves an input that cannot be read at all
			l.send(message{Kind: kindEOF, Stream: number})
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// copyTo receives a stream.
func (l *link) copyTo(number int, w io.Writer) error {
	for chunk := range l.streams[number].chunks {
		if _, err := w.Write(chunk); err != nil {
			l.send(message{Kind: kindUnread, Stream: number})
			return err
		}
		l.send(message{Kind: kindWritten, Stream: number})
	}
	return nil
}
