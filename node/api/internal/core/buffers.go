package core

import (
	"cmp"
	"io"
	"time"

	"holdfast/node/internal/problem"
	"holdfast/node/internal/share"
)

const (
	// bufferBytes bounds the bodies and results that requests keep in a server's memory.
	bufferBytes = 128 << 20
	bufferWait  = 5 * time.Second
	// maxHeldBody is the most that any route keeps of a body at a time.
	maxHeldBody = 16 << 20
)

// tenant returns whose share a request counts against. Anybody can name a namespace,
// so that counts only once the request is authorized for it.
func (c *Call) tenant(authorized bool) string {
	if authorized && c.Op.Namespaced {
		return c.Namespace
	}
	return cmp.Or(c.Confined, c.Principal)
}

// holdBody charges a body that its handler keeps in memory.
func (c *Call) holdBody() *problem.Error {
	if c.Op.Access.Public || !c.buffersBody() {
		return nil
	}
	if body, ok := c.R.Body.(*unsizedBody); ok {
		body.buffer = &share.Buffer{Account: c.Buffers}
		return nil
	}
	if c.R.ContentLength <= share.FreeBytes {
		return nil
	}
	return problem.Overloaded(c.Buffers.Take(c.R.Context(), min(c.R.ContentLength, maxHeldBody), bufferWait))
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
	b.read = min(b.read+n, maxHeldBody)
	if _, full := b.buffer.Fit(b.read); full != nil {
		return 0, full
	}
	return n, err
}

func (c *Call) releaseAll() {
	c.Slot.Leave()
	c.Buffers.Close()
}
