package links

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
)

const (
	// methodRelay goes from a worker-only node to a server: relayRequest -> reply, and then as methodCarry.
	methodRelay = attempt.MethodPrefix + "links.relay"
	// methodCarry goes from a server to a target's node. Its stream is the windowed carrier of a link.
	methodCarry = "links.carry"

	// streamTimeout bounds the opening of one stream. It includes the wait for the namespace's share.
	streamTimeout = 4 * time.Second
)

type relayRequest struct {
	Use  use  `cbor:"1,keyasint"`
	Ends ends `cbor:"2,keyasint"`
	// Gang replaces Use, and Ends then has only its nodes.
	Gang attempt.Ref `cbor:"3,keyasint,omitzero"`
}

// dialRelayed opens a link over bulk streams.
func (s *Service) dialRelayed(ctx context.Context, to destination) (*link, error) {
	stream, err := s.openRelayed(ctx, to)
	if err != nil {
		return nil, err
	}
	carrier := newWindowed(stream)
	s.work.Go(func() { carrier.run(s.work.Context()) })
	return dialLink(ctx, s.Auth, carrier, to.node)
}

func (s *Service) openRelayed(ctx context.Context, to destination) (net.Conn, error) {
	if !s.host.WorkerOnly() { // a server reaches every node
		return s.openStream(ctx, to.namespace, to.node, methodCarry, nil)
	}
	failures := errors.New("no server relays the link")
	for _, server := range relayOrder(s.host.Servers(), to.node, s.host.LeaderID()) {
		stream, err := s.askToRelay(ctx, server, to)
		if err == nil {
			return stream, nil
		}
		failures = errors.Join(failures, err)
	}
	return nil, failures
}

// relayOrder spreads links over the servers. A target's own node saves a hop, and the leader has other work.
func relayOrder(servers []string, target, leader string) []string {
	servers = slices.Clone(servers)
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	rank := func(server string) int {
		switch server {
		case target:
			return -1
		case leader:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(servers, func(a, b string) int { return rank(a) - rank(b) })
	return servers
}

func (s *Service) openStream(ctx context.Context, namespace, node, method string, request any) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	return s.host.Bulk.SharedStream(ctx, share.Claim{Namespace: namespace, Lasting: true}, node, method, request)
}

// errNotRelayed means that the link's ends are no longer those of a server's verdict, as after the target's end.
var errNotRelayed = errors.New(client.DeniedServiceRight)

func (s *Service) askToRelay(ctx context.Context, server string, to destination) (net.Conn, error) {
	stream, err := s.openStream(ctx, to.namespace, server, methodRelay, to.relay)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*streamTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = stream.SetReadDeadline(time.Unix(1, 0)) }) // the read reports it
	var response reply
	err = rpc.ReadFrameUpTo(stream, maxFrameBytes, &response)
	inTime := stop()
	switch {
	case !inTime:
		err = ctx.Err()
	case response.Refusal == client.DeniedNodeBusy:
		err = &share.FullError{Namespace: to.namespace, What: "streams from a server to another node"}
	case response.Refusal == client.DeniedServiceRight:
		err = fmt.Errorf("server %s: %w", server, errNotRelayed)
	case response.Refusal != "":
		err = fmt.Errorf("server %s: %.40s", server, response.Refusal)
	}
	if err != nil {
		stream.Close()
		return nil, err
	}
	return stream, nil
}

// serveRelay joins a worker's stream to the target's node, which checks the link as it would a direct one.
func (s *Service) serveRelay(ctx context.Context, peer string, body []byte, from net.Conn) {
	namespace, target, permitted := s.checkRelay(ctx, peer, body)
	if !permitted {
		_ = rpc.WriteFrame(from, reply{Refusal: client.DeniedServiceRight}) // nobody else to tell
		return
	}
	if target == s.host.NodeID {
		_ = rpc.WriteFrame(from, reply{}) // the handshake meets the same error
		s.serveCarried(ctx, peer, nil, from)
		return
	}
	to, err := s.openStream(ctx, namespace, target, methodCarry, nil)
	if err != nil {
		refusal := client.DeniedServiceUnreachable
		if _, full := errors.AsType[*share.FullError](err); full {
			refusal = client.DeniedNodeBusy
		}
		_ = rpc.WriteFrame(from, reply{Refusal: refusal})
		return
	}
	_ = rpc.WriteFrame(from, reply{}) // the copy meets the same error
	rpc.Keep(from)
	rpc.Keep(to)
	// An end closes its stream only once it has all that it will read: see windowed.run.
	closeBoth := sync.OnceFunc(func() {
		from.Close()
		to.Close()
	})
	var copies sync.WaitGroup
	for _, direction := range [][2]net.Conn{{to, from}, {from, to}} {
		copies.Go(func() {
			defer closeBoth()
			_, _ = io.Copy(direction[0], direction[1]) // TLS tells the ends about a truncation
		})
	}
	copies.Wait()
}

// checkRelay takes this replica's word for a permission, so that relaying needs no leader.
func (s *Service) checkRelay(ctx context.Context, peer string, body []byte) (namespace, target string, permitted bool) {
	var request relayRequest
	if err := rpc.Decode(body, &request); err != nil || request.Ends.UserNode != peer {
		return "", "", false
	}
	namespace, permitted = request.permittedBy(s.host)
	if !permitted && s.host.Barrier(ctx) == nil {
		namespace, permitted = request.permittedBy(s.host)
	}
	return namespace, request.Ends.TargetNode, permitted
}

// permittedBy judges a request by a server's replica, and returns whose link it is.
func (r relayRequest) permittedBy(h *feature.Host) (namespace string, permitted bool) {
	if r.Gang != (attempt.Ref{}) {
		return gangSpans(h.State, r.Gang, r.Ends)
	}
	user, _, found := findService(h.State, r.Use)
	if !found || decide(h, r.Use).Ends != r.Ends {
		return "", false
	}
	return user.Namespace(), true
}

// serveCarried is the target's end of a relayed link.
func (s *Service) serveCarried(ctx context.Context, _ string, _ []byte, stream net.Conn) {
	carrier := newWindowed(stream)
	s.work.Go(func() {
		l, peer, err := acceptLink(s.work.Context(), s.Auth, carrier)
		if err == nil {
			s.serve(l, peer)
		}
	})
	carrier.run(ctx)
}
