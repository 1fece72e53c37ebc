package rpc

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"holdfast/internal/stall"
	"holdfast/node/internal/lib/bufpool"
)

// A transfer is a call of a unary method that may be large, or wait long for its turn.
// It has no deadline, and fails when the other side falls silent:
//
//	-> hello, with the Load, and the request unless that is large
//	<- stepWorking, repeatedly from here on
//	<- stepSend, for a large request, once it has its turn
//	-> the request
//	<- stepResponse, and the response
//
// A node that refuses the method sends an ordinary reply instead.

const (
	// inlineBytes is the largest request that is sent without waiting for a turn.
	inlineBytes = 32 << 10

	workingEvery = 500 * time.Millisecond
	// silenceTimeout ends a transfer in which neither side gets a byte through.
	silenceTimeout = 15 * time.Second
	// handlerTimeout ends a handler that reports no progress to package stall.
	handlerTimeout = time.Minute
)

// step marks the replies of a transfer. The numbers are part of the wire format.
type step uint8

const (
	stepWorking step = iota + 1
	stepSend
	stepResponse
)

// Load is what a transfer asks of the nodes at its ends.
type Load struct {
	Namespace  string `cbor:"1,keyasint,omitempty"`
	Bytes      int64  `cbor:"2,keyasint,omitempty"` // of the request or the response; 0 needs no turn
	Background bool   `cbor:"3,keyasint,omitempty"` // no user waits for it
}

// Transfer is the argument of Client.Transfer.
type Transfer struct {
	Method            string
	Load              Load
	Request, Response any
	// Moved, if set, is told of the bytes on the stream as they go.
	Moved func(sent, received int)
}

// Transfer is Call for a request or response that may be large. It reports its
// progress to the watchdogs of ctx; see package stall.
func (c *Client) Transfer(ctx context.Context, node string, t Transfer) error {
	request, err := encodeLarge(t.Request, t.Load.Bytes)
	if err != nil {
		return fmt.Errorf("rpc: encode %T: %w", t.Request, err)
	}
	first := hello{Method: t.Method, Load: &t.Load}
	if len(request) > inlineBytes {
		first.BodyBytes = uint32(len(request))
		defer bufpool.Put(request)
	} else {
		first.Body = bytes.Clone(request)
		bufpool.Put(request) // the response may need it
		request = first.Body
	}
	r, err := c.exchange(ctx, node, first, request, t.Moved)
	if err == nil && r.Err != nil {
		return r.Err
	}
	if err == nil && t.Response != nil {
		err = Decode(r.Body, t.Response)
	}
	if err != nil {
		return fmt.Errorf("rpc: %s on node %s: %w", t.Method, node, err)
	}
	return nil
}

func (c *Client) exchange(ctx context.Context, node string, h hello, request []byte, moved func(sent, received int)) (r reply, _ error) {
	ctx, cancel := stall.Watch(ctx, silenceTimeout)
	defer cancel()
	stream, err := c.Open(ctx, node)
	if err == nil {
		defer stream.Close()
		keepIfLarge(stream, h)
		defer interruptWith(ctx, stream)()
		counted := countedStream{stream, moved}
		r, err = converse(stall.Reader(ctx, counted), stall.Writer(ctx, counted), h, request)
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return r, err
}

// converse is the caller's side of a transfer. It returns the last reply, with its body.
func converse(in io.Reader, out io.Writer, h hello, request []byte) (r reply, err error) {
	for err = WriteFrame(out, h); err == nil; {
		r = reply{}
		if err := ReadFrame(in, &r); err != nil {
			return r, err
		}
		switch {
		case r.Step == stepWorking:
		case r.Step == stepSend:
			_, err = out.Write(request)
		case r.Step == stepResponse:
			r.Body, err = readBody(in, r.BodyBytes)
			return r, err
		default:
			return r, nil
		}
	}
	return r, err
}

// readBody returns a buffer from bufpool. Only who decodes it knows whether it can be put back.
func readBody(in io.Reader, size uint32) ([]byte, error) {
	if size > MaxFrameBytes {
		return nil, fmt.Errorf("%w: %d bytes, at most %d", ErrFrameTooLarge, size, MaxFrameBytes)
	}
	body := bufpool.Get(int(size))[:size]
	_, err := io.ReadFull(in, body)
	return body, err
}

// serveTransfer is the handler's side of a transfer.
func (s *Server) serveTransfer(ctx context.Context, peer string, handle Unary, h hello, stream net.Conn) error {
	ctx, cancel := stall.Watch(ctx, handlerTimeout)
	defer cancel()
	defer interruptWith(ctx, stream)()
	keepIfLarge(stream, h)
	counted := countedStream{stream, s.Moved}
	stopReporting := reportWorking(stream, cancel)
	defer stopReporting()

	if s.Admit != nil {
		load := *h.Load
		load.Bytes = max(load.Bytes, int64(h.BodyBytes))
		release, err := s.Admit(ctx, h.Method, load)
		if err != nil {
			return err
		}
		defer release()
	}
	request, responseBytes := []byte(h.Body), h.Load.Bytes
	if h.BodyBytes > 0 {
		responseBytes = 0
		err := WriteFrame(stream, reply{Step: stepSend})
		if err == nil {
			request, err = readBody(stall.Reader(ctx, counted), h.BodyBytes)
		}
		if err != nil {
			return err
		}
	}
	r := s.answer(ctx, peer, handle, request, responseBytes)
	defer bufpool.Put(r.Body)

	stopReporting()
	if err := WriteFrame(stream, reply{Step: stepResponse, Err: r.Err, BodyBytes: uint32(len(r.Body))}); err != nil {
		return err
	}
	_, err := stall.Writer(ctx, counted).Write(r.Body)
	return err
}

// reportWorking sends stepWorking until stop returns. It calls gone if the caller has left.
func reportWorking(stream net.Conn, gone func()) (stop func()) {
	stopping := make(chan struct{})
	var reporting sync.WaitGroup
	reporting.Go(func() {
		for {
			select {
			case <-stopping:
				return
			case <-time.After(workingEvery):
			}
			if err := WriteFrame(stream, reply{Step: stepWorking}); err != nil {
				gone()
				return
			}
		}
	})
	return sync.OnceFunc(func() {
		close(stopping)
		reporting.Wait()
	})
}

// keepIfLarge has a transfer outlast a short outage, unless it is cheaper to repeat it elsewhere.
func keepIfLarge(stream net.Conn, h hello) {
	if h.BodyBytes > 0 || h.Load.Bytes > inlineBytes {
		Keep(stream)
	}
}

// interruptWith fails a stream's reads and writes once ctx has ended.
func interruptWith(ctx context.Context, stream net.Conn) (stop func() bool) {
	return context.AfterFunc(ctx, func() { _ = stream.SetDeadline(time.Unix(1, 0)) })
}

type countedStream struct {
	stream io.ReadWriter
	moved  func(sent, received int) // may be nil
}

func (c countedStream) Read(p []byte) (int, error) {
	n, err := c.stream.Read(p)
	if c.moved != nil {
		c.moved(0, n)
	}
	return n, err
}

func (c countedStream) Write(p []byte) (int, error) {
	n, err := c.stream.Write(p)
	if c.moved != nil {
		c.moved(n, 0)
	}
	return n, err
}
