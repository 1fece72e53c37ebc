package api

import (
	"cmp"
	"io"
	"strings"
	"time"

	"holdfast/client"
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
func (c *call) tenant(authorized bool) string {
	if authorized && c.op.namespaced {
		return c.Namespace
	}
	return cmp.Or(c.Confined, c.Principal)
}

// holdBody charges a body that its handler keeps in memory.
func (c *call) holdBody() *problem {
	if c.op.access.Public || !c.buffersBody() {
		return nil
	}
	if body, ok := c.r.Body.(*unsizedBody); ok {
		body.buffer = &share.Buffer{Account: c.buffers}
		return nil
	}
	if c.r.ContentLength <= share.FreeBytes {
		return nil
	}
	return asOverloaded(c.buffers.Take(c.r.Context(), min(c.r.ContentLength, maxHeldBody), bufferWait))
}

// buffersBody reports whether the route reads its body, or each message in it, at once.
func (c *call) buffersBody() bool {
	if isE2B(c.r) {
		return !strings.Contains(c.r.URL.Path+"/", "/files/") // uploads are streamed
	}
	return len(c.op.consumes) > 0 && accepts([]string{jsonType}, c.r.Header.Get("Content-Type"))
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

// asOverloaded is for the errors of a share.Pool.
func asOverloaded(err error) *problem {
	if err == nil {
		return nil
	}
	return newProblem(client.CodeOverloaded, "%s", err)
}

func (c *call) releaseAll() {
	c.slot.leave()
	c.buffers.Close()
}
