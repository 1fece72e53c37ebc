package core

import (
	"cmp"
	"context"
	"io"
	"time"

	"holdfast/client"
	"holdfast/internal/strictjson"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/share"
)

const (
	// bufferBytes bounds the bodies and results that requests keep in a server's memory.
	bufferBytes = 128 << 20
	bufferWait  = 5 * time.Second
	// minEncoders is how many responses are encoded at a time on a host with fewer CPUs.
	minEncoders = 4
	// maxHeldBody is the most that any route keeps of a body at a time, with all its copies.
	maxHeldBody = 16 << 20
	// unmeasuredBodyBytes spares the usual request a pass over its body.
	unmeasuredBodyBytes = 1 << 10

	// AdapterBodyCopies is Operation.BodyCopies for a body that is measured, decoded, and passed to another route.
	AdapterBodyCopies = 4
	// ShownBytes is what a stored byte can take in a response: decoded, and as JSON in a buffer that grows.
	ShownBytes = 12
)

// tenant returns whose share a request counts against. Anybody can name a namespace,
// so that counts only once the request is authorized for it.
func (c *Call) tenant(authorized bool) string {
	if authorized && c.Op.Namespaced {
		return c.Namespace
	}
	return cmp.Or(c.Confined, c.Principal)
}

// Tenant returns whose share an authorized request counts against.
func (c *Call) Tenant() string { return c.tenant(true) }

// holdBody charges a body that its handler keeps in memory.
func (c *Call) holdBody() *problem.Error {
	if c.Op.Access.Public || !c.buffersBody() {
		return nil
	}
	if body, ok := c.R.Body.(*unsizedBody); ok {
		body.buffer = &share.Buffer{Account: c.Buffers, Copies: int(c.Op.BodyCopies)}
		return nil
	}
	if c.R.ContentLength <= share.FreeBytes {
		return nil
	}
	held := min(c.R.ContentLength, maxHeldBody/c.Op.BodyCopies)
	return problem.Overloaded(c.Buffers.Take(c.R.Context(), c.Op.BodyCopies*held, bufferWait))
}

// reserveDecoded charges what a body will take once its handler has decoded it. Its length is
// no measure: an element of three bytes can fill a struct of hundreds.
func (c *Call) reserveDecoded(body []byte) *problem.Error {
	if len(body) <= unmeasuredBodyBytes || c.Op.Body == nil || c.Op.Access.Public {
		return nil
	}
	size := strictjson.Size(body, c.Op.Body)
	if c.Op.MaxDecoded > 0 && size > c.Op.MaxDecoded {
		return problem.New(client.CodeTooLarge, "the body has too many values: split it into several requests")
	}
	size += min(size, share.LargeBytes/2) // for what the handler makes of it
	// A long request must not keep a turn while it waits.
	if c.Op.Long && size > share.FreeBytes {
		return problem.Overloaded(c.Buffers.Grow(size))
	}
	return problem.Overloaded(c.Buffers.Reserve(c.R.Context(), size))
}

// Reserve waits until a handler may take memory for its response, whose encoded text counts too.
// It is for a response that can be far larger than its request. The largest get a turn, and are
// not refused.
func (c *Call) Reserve(ctx context.Context, bytes int) error {
	if p := problem.Overloaded(c.Buffers.Reserve(ctx, int64(min(bytes, share.LargeBytes+1)))); p != nil {
		return p
	}
	return nil
}

// buffersBody reports whether the route reads its body, or each message in it, at once.
func (c *Call) buffersBody() bool {
	if c.Op.HoldsBody != nil {
		return c.Op.HoldsBody(c)
	}
	return len(c.Op.Consumes) > 0 && Accepts([]string{JSON}, c.R.Header.Get("Content-Type"))
}

// unsizedBody is a body without a Content-Length, which is charged as it is read.
type unsizedBody struct {
	io.ReadCloser
	buffer *share.Buffer // nil unless holdBody charges it
	read   int
}

func (b *unsizedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.buffer == nil {
		return n, err
	}
	b.read = min(b.read+n, maxHeldBody/b.buffer.Copies)
	if _, full := b.buffer.Fit(b.read); full != nil {
		return 0, full
	}
	return n, err
}

func (c *Call) releaseAll() {
	c.Slot.Leave()
	c.Buffers.Close()
}
