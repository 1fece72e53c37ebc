package rpc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/go-hclog"
)

// helloTimeout bounds each silence within a stream's first frame: an opener that
// says nothing must not hold a goroutine, but a large frame may take its time.
const helloTimeout = 5 * time.Second

// helloReader gives each read its own deadline.
type helloReader struct{ stream net.Conn }

func (r helloReader) Read(p []byte) (int, error) {
	_ = r.stream.SetReadDeadline(time.Now().Add(helloTimeout))
	return r.stream.Read(p)
}

type hello struct {
	Method string          `cbor:"1,keyasint"`
	Body   cbor.RawMessage `cbor:"2,keyasint,omitempty"`
	Paced  bool            `cbor:"3,keyasint,omitempty"` // asks for a paced stream

	Load      *Load  `cbor:"100,keyasint,omitempty"` // makes the call a transfer
	BodyBytes uint32 `cbor:"101,keyasint,omitempty"` // instead of Body, which follows after stepSend
}

// Key 3 of a reply is taken: 0.14.0 still sends it.
type reply struct {
	Body  cbor.RawMessage `cbor:"1,keyasint,omitempty"`
	Err   *Error          `cbor:"2,keyasint,omitempty"`
	Scale int64           `cbor:"105,keyasint,omitempty"` // see Server

	Step      step   `cbor:"100,keyasint,omitempty"`
	BodyBytes uint32 `cbor:"101,keyasint,omitempty"` // instead of Body, which follows the frame
}

// Unary answers one call of the authenticated node peer.
type Unary func(ctx context.Context, peer string, body []byte) (any, error)

// Recycler is a response of a Unary that gives its buffers back once it has been encoded.
type Recycler interface{ Recycle() }

// Streaming owns the stream after the opener was told that it is accepted.
// The stream is closed when it returns.
type Streaming func(ctx context.Context, peer string, body []byte, s net.Conn)

// Server answers streams of any number of connections.
type Server struct {
	// Scale tells the openers of shared streams that this node's connections serve so many
	// times the default number. Set it before the first stream.
	Scale int64

	// Admit, if set, waits for a transfer's turn before its request is read, and Moved
	// is told of its bytes. Set them before the first stream.
	Admit func(ctx context.Context, method string, load Load) (release func(), err error)
	Moved func(sent, received int)

	// Check, if set, can refuse any call. Set it before the first stream.
	Check func(method string) *Error

	logger  hclog.Logger
	unary   map[string]Unary
	streams map[string]Streaming
}

// NewServer makes a server without methods.
func NewServer(logger hclog.Logger) *Server {
	return &Server{logger: logger, unary: map[string]Unary{}, streams: map[string]Streaming{}}
}

// Handle registers a unary method. Call it before the first stream.
func (s *Server) Handle(method string, h Unary) { s.unary[method] = h }

// HandleStream registers a streaming method. Call it before the first stream.
func (s *Server) HandleStream(method string, h Streaming) { s.streams[method] = h }

// ServeStream answers one stream of an authenticated node and closes it.
func (s *Server) ServeStream(ctx context.Context, peer string, stream net.Conn) {
	s.ServeStreamIf(ctx, peer, stream, func(string) bool { return true })
}

// Methods returns the names of all methods, in no particular order.
func (s *Server) Methods() []string {
	return slices.AppendSeq(slices.Collect(maps.Keys(s.unary)), maps.Keys(s.streams))
}

// ServeStreamIf is ServeStream for a peer that may call only some methods.
func (s *Server) ServeStreamIf(ctx context.Context, peer string, stream net.Conn, allowed func(method string) bool) {
	// A handler blocked on the stream must not outlive the server.
	stop := context.AfterFunc(ctx, func() { _ = stream.Close() })
	defer stop()
	defer func() { _ = stream.Close() }()

	var h hello
	if err := ReadFrame(helloReader{stream}, &h); err != nil {
		s.logger.Debug("stream without a hello", "peer", peer, "error", err)
		return
	}
	_ = stream.SetReadDeadline(time.Time{})

	if !allowed(h.Method) {
		refusal := Errorf(CodeForbidden, "node %s may not call %.64q", peer, h.Method)
		s.logger.Warn("call refused", "error", refusal)
		_ = WriteFrame(stream, reply{Err: refusal})
		return
	}
	if s.Check != nil {
		if refusal := s.Check(h.Method); refusal != nil {
			_ = WriteFrame(stream, reply{Err: refusal})
			return
		}
	}
	if handle, ok := s.streams[h.Method]; ok {
		if WriteFrame(stream, reply{Scale: s.Scale}) != nil {
			return
		}
		conn := stream
		if h.Paced {
			conn = newPacedHandler(ctx, stream)
			defer conn.Close()
		}
		handle(ctx, peer, h.Body, conn)
		return
	}
	handle, ok := s.unary[h.Method]
	if !ok {
		_ = WriteFrame(stream, reply{Err: Errorf(CodeNotFound, "no method %q on this node: it may run an older release", h.Method)})
		return
	}
	var err error
	if h.Load != nil {
		err = s.serveTransfer(ctx, peer, handle, h, stream)
	} else {
		err = WriteFrame(stream, s.answer(ctx, peer, handle, h.Body, 0))
	}
	if err != nil {
		s.logger.Debug("answer not sent", "peer", peer, "method", h.Method, "error", err)
	}
}

// answer calls a handler. responseBytes is the expected size of its response, or 0.
func (s *Server) answer(ctx context.Context, peer string, handle Unary, body []byte, responseBytes int64) reply {
	v, err := handle(ctx, peer, body)
	if err != nil {
		var e *Error
		if !errors.As(err, &e) {
			e = &Error{Code: CodeInternal, Message: err.Error()}
		}
		return reply{Err: e}
	}
	if response, ok := v.(Recycler); ok {
		defer response.Recycle()
	}
	b, err := encodeLarge(v, responseBytes)
	if err != nil {
		return reply{Err: &Error{Code: CodeInternal, Message: fmt.Sprintf("encode answer: %v", err)}}
	}
	return reply{Body: b}
}

// StreamKind begins every stream of this package. Raft's snapshots share class bulk under a kind of their own.
const StreamKind byte = 'R'
