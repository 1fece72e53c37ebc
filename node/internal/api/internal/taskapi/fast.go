package taskapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/frames"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/share"
)

const (
	// helloTimeout bounds the wait for a stranger's first message.
	helloTimeout = 5 * time.Second
	// maxHello bounds what a stranger can make a node hold.
	maxHello = 16 << 10
	// partingTimeout bounds the last words to a client that does not read.
	partingTimeout = time.Second
)

// FastConn is one stream of a client's connection. Deadlines of the past must
// end reads and writes that are under way. A net.Conn is one.
type FastConn interface {
	io.ReadWriter
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// Stranger is a FastConn that wants to know when its client has shown a good token:
// until then it may hold less.
type Stranger interface{ Authenticated() }

// ServeFast implements api.Server.ServeFast.
func (s *Routes) ServeFast(ctx context.Context, conn FastConn, source string) (err error) {
	defer func() {
		if v := recover(); v != nil {
			s.metrics.Panics.Inc()
			s.log.Error("a session of the RPC panicked", "source", source, "panic", v, "stack", string(debug.Stack()))
			err = errors.New("api: the session panicked; see the node's log")
		}
	}()
	f := newFastSession(s, conn, source)
	room, p := s.longSlots.Enter()
	defer room.Leave()
	if err := f.greet(ctx, &room, p); err != nil {
		return err
	}
	if c, ok := conn.(Stranger); ok {
		c.Authenticated()
	}
	return f.serve(ctx)
}

// greet reads the hello and answers it, with p if that is set. The session is
// authenticated and has its room, or the error says why not.
func (f *fastSession) greet(ctx context.Context, room *core.Slot, p *problem.Error) error {
	s := f.s
	_ = f.conn.SetReadDeadline(s.now().Add(helloTimeout)) // a broken stream fails the read too
	var h frames.Hello
	frame, err := f.in.next()
	if err == nil {
		err = decodeFrame(frame, &h)
	}
	if err == nil && h.Version == 0 {
		err = fmt.Errorf("%w: it has no version", frames.ErrMessage)
	}
	if err != nil {
		return fmt.Errorf("api: read a client's hello: %w", errors.Join(err, welcome(s, f.conn, problem.New(client.CodeInvalid, "the hello cannot be read"))))
	}
	_ = f.conn.SetReadDeadline(time.Time{})
	f.in.most = frames.MaxFrame
	f.credential.Authorization = []string{"Bearer " + h.Token}
	f.credential.Requested = h.Namespace
	if err := fsm.ValidateNamespace(fsm.NamespaceName(h.Namespace)); err != nil {
		p = problem.New(client.CodeInvalid, "%s", err)
	}
	if p == nil {
		f.caller, p = f.authenticate(ctx)
		f.credential.Established = true
	}
	if p == nil {
		p = room.Own(f.caller.Principal, share.Claim{Namespace: cmp.Or(f.caller.Confined, f.caller.Principal), Lasting: true})
	}
	return welcome(s, f.conn, p)
}

// welcome answers a hello; a problem refuses, and is the error.
func welcome(s *Routes, conn FastConn, p *problem.Error) error {
	w := frames.Welcome{InFlight: uint32(s.limits.FastInFlight), Index: s.state.Index()}
	if p != nil {
		w = frames.Welcome{Code: frames.CodeOf(p.Code()), Detail: detailOf(p)}
	}
	b, err := frames.Append(nil, w)
	if err != nil {
		return fmt.Errorf("api: encode a welcome: %w", err)
	}
	_ = conn.SetWriteDeadline(s.now().Add(partingTimeout)) // a broken stream fails the write too
	if _, err := conn.Write(b); err != nil {
		return fmt.Errorf("api: welcome a client: %w", err)
	}
	if p != nil {
		return fmt.Errorf("api: refuse a client: %w", p)
	}
	return nil
}

// rpcRoute is the resource on which a session's requests are authorized.
var rpcRoute = pipeline.Resource{Name: "rpc"}

// authenticate returns the session's caller as it is now. It must hold at least
// one of the RPC's two actions.
func (f *fastSession) authenticate(ctx context.Context) (*pipeline.Caller, *problem.Error) {
	pipe, one, batch := f.s.pipe, f.s.fastOps[0].id, f.s.fastOps[1].id
	c, err := pipe.Authenticate(ctx, f.credential)
	if err == nil && pipe.Check(c, one, rpcRoute) != nil && pipe.Check(c, batch, rpcRoute) != nil {
		err = pipe.Authorize(c, one, rpcRoute)
	}
	if err == nil {
		err = f.s.RequireNamespace(ctx, c.Namespace)
	}
	return c, problem.From(err)
}

// fastOp is an operation of the HTTP API as the RPC offers it: the policy, the
// audit and request IDs know it by the same name.
type fastOp struct {
	id      string
	metrics *core.OpMetrics
}

// detailOf is a problem as one line of bounded length.
func detailOf(p *problem.Error) string {
	detail := p.Detail
	for i, e := range p.Errors {
		if i == 0 {
			detail = ""
		} else {
			detail += "; "
		}
		detail += e.Location + ": " + e.Message
	}
	return strings.ToValidUTF8(detail[:min(len(detail), maxFastDetail)], "?")
}

// maxFastDetail bounds an answer, and so what a session's answers hold.
const maxFastDetail = 1 << 10

// retryMillis is when a refused request should be tried again.
func retryMillis(p *problem.Error) uint32 {
	switch {
	case p.Status != http.StatusTooManyRequests && p.Status != http.StatusServiceUnavailable:
		return 0
	case p.RetryAfter > 0:
		return uint32(min(p.RetryAfter, time.Minute)/time.Millisecond) + 1
	case p.Code() == client.CodeQueueFull:
		return 1000 // a queue empties at the pace of tasks
	}
	return 100 // an overload or an election at the pace of commits
}
