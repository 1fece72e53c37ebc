package api

import (
	"cmp"
	"time"

	"holdfast/client"
	"holdfast/node/internal/share"
)

const (
	// bufferBytes bounds the bodies and results that requests keep in a server's memory.
	bufferBytes = 128 << 20
	// freeBufferBytes is what any request may hold without counting, since slots bound those.
	freeBufferBytes = 16 << 10
	bufferWait      = 5 * time.Second
)

// tenant returns whose share a request counts against. Anybody can name a namespace,
// so that counts only once the request is authorized for it.
func (c *call) tenant(authorized bool) string {
	if authorized && c.op.namespaced {
		return c.Namespace
	}
	return cmp.Or(c.Confined, c.Principal)
}

// hold charges memory to an authorized request until it ends.
func (s *server) hold(c *call, claim share.Claim, wait time.Duration) error {
	claim.Namespace = c.tenant(true)
	release, err := s.buffers.Take(c.r.Context(), claim, wait)
	if err == nil {
		c.held = append(c.held, release)
	}
	return err
}

// holdBody charges a JSON body, which its handler reads at once.
func (s *server) holdBody(c *call) *problem {
	size := c.r.ContentLength
	if size < 0 {
		size = min(c.op.maxBody, maxExecBytes)
	}
	if size <= freeBufferBytes || c.op.access.Public || !accepts([]string{jsonType}, c.r.Header.Get("Content-Type")) {
		return nil
	}
	return asOverloaded(s.hold(c, share.Claim{Amount: min(size, s.limits.MaxBatchBody)}, bufferWait))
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
	for _, release := range c.held {
		release()
	}
}
