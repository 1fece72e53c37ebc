package links

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/lib/workgroup"
	"holdfast/node/internal/work/sessions"
)

const (
	// maxIncoming keeps the small buffers of a node's incoming connections below about 1 GiB.
	maxIncoming = 8192
	// maxHandshakes at a time leave CPU time for the node's heartbeats when many tasks connect at once.
	maxHandshakes = 64
	// bufferBytes is for the large buffers of a node at size 1: see Conn.Copy.
	bufferBytes = 64 << 20
)

// Authenticator performs the handshakes of links. *transport.Mux is one.
type Authenticator interface {
	DialLink(ctx context.Context, conn net.Conn, node string) (*tls.Conn, error)
	AcceptLink(ctx context.Context, conn net.Conn) (link *tls.Conn, peer string, err error)
}

// Waker starts a stopped workspace for a caller who may forward to it.
type Waker interface {
	WakeService(context.Context, *pipeline.Caller, fsm.Workspace) error
}

// Service is a node's end of all its links.
type Service struct {
	// Auth must be set before the node serves.
	Auth Authenticator
	// So must AdmitGang, on a node that runs gangs. It returns nil unless that attempt of member 0 is ready
	// here, and has a member on the other node. The link is closed when serve returns.
	AdmitGang func(gang attempt.Ref, node string) (serve func(GangLink))

	host       *feature.Host
	sessions   *sessions.Service
	waker      atomic.Pointer[Waker] // nil until SetWaker
	work       *workgroup.Group
	grants     *grantTable
	routes     routes
	ports      portTable
	incoming   *share.Pool
	handshakes *share.Pool
	buffers    *share.Pool
}

// Feature is built on every node.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Service, error) {
	work := workgroup.New()
	s := &Service{
		host: h, sessions: sessions.Feature.Of(h), work: work, grants: newGrantTable(work),
		incoming:   share.NewPool("connections to services", incomingCapacity()),
		handshakes: share.NewPool("handshakes of links", maxHandshakes),
		buffers:    share.NewPool("bytes for the buffers of links", share.Scale(h.MemoryBytes)*bufferBytes),
	}
	h.RPC.HandleStream(methodCarry, s.serveCarried)
	if !h.WorkerOnly() {
		h.RPC.HandleStream(methodRelay, s.serveRelay)
	}
	h.Go(func(ctx context.Context) {
		<-ctx.Done()
		work.Close()
	})
	return s, nil
})

// SetWaker lets connections start the workspaces that are their targets.
func (s *Service) SetWaker(w Waker) { s.waker.Store(&w) }

// incomingCapacity uses a quarter of the node's descriptors: a connection takes two.
func incomingCapacity() int64 {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return maxIncoming
	}
	return int64(min(files.Cur/8, maxIncoming))
}
