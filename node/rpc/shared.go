package rpc

import (
	"context"
	"net"
	"time"

	"holdfast/node/internal/share"
)

const (
	// sharedStreams is what tenants may have open to one node. A connection serves 448,
	// and the rest are for the nodes' own calls, such as those of saves. Server.Scale multiplies both.
	sharedStreams = 384
	// openTimeout is for opening a shared stream once it has its turn.
	openTimeout = 5 * time.Second
)

// windowGrowth bounds what the paced streams of this process buffer beyond paceWindow each.
var windowGrowth = share.NewPool("bytes of stream windows", 64<<20)

// SharedStream is Stream on behalf of a tenant. It waits for the namespace's share of
// the connection, or returns a *share.FullError. However slowly the caller reads, the
// connection's other streams are not held up.
func (c *Client) SharedStream(ctx context.Context, claim share.Claim, node, method string, req any) (net.Conn, error) {
	release, err := c.poolOf(node).Take(ctx, claim, share.WaitWithin(ctx))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	stream, r, err := c.open(ctx, node, hello{Method: method, Paced: true}, req)
	if err != nil {
		release()
		return nil, err
	}
	c.poolOf(node).Resize(sharedStreams * min(max(r.Scale, 1), share.MaxScale))
	if r.Paced { // older releases are not
		stream = newPacedOpener(stream, windowGrowth.NewAccount(claim.Namespace))
	}
	return sharedStream{stream, release}, nil
}

func (c *Client) poolOf(node string) *share.Pool {
	pool, ok := c.pools.Load(node)
	if !ok {
		pool, _ = c.pools.LoadOrStore(node, share.NewPool("streams to another node", sharedStreams))
	}
	return pool.(*share.Pool)
}

type sharedStream struct {
	net.Conn
	release func()
}

func (s sharedStream) Close() error {
	defer s.release()
	return s.Conn.Close()
}
