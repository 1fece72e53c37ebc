package node

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/fsm"
	"holdfast/internal/unixsock"
	"holdfast/node/internal/api"
	"holdfast/node/internal/framework/auth"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/relay"
	"holdfast/node/internal/work/links"
	"holdfast/transport"
	"holdfast/transport/pki"
)

// listen takes the one port, UDP for the QUIC of nodes and fast clients, TCP for HTTPS.
func (n *Node) listen() error {
	secret, err := pki.ResetSecret(n.identity.Key) // lets peers learn of a restart from their next packet
	if err != nil {
		return err
	}
	for try := 0; ; try++ {
		err = n.listenOnce(secret)
		// Port 0: the free TCP port need not be free for UDP.
		if err == nil || try == 20 || !anyPort(n.cfg.Listen) {
			break
		}
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("listen on %s: another program is using this port (TCP and UDP are needed): stop it, or choose another port: %w", n.cfg.Listen, err)
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("listen on %s: this host has no such address: choose one that it has, or listen on 0.0.0.0 and set advertise: %w", n.cfg.Listen, err)
	}
	if err != nil {
		return fmt.Errorf("listen on %s: %w", n.cfg.Listen, err)
	}
	n.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "holdfast_transport_clients_refused_total",
		Help: "RPC client handshakes rejected because the time budget for handshakes was spent.",
	}, func() float64 { return float64(n.mux.ClientsRefused()) }))
	n.addr = n.cfg.Advertise
	if n.addr == "" {
		n.addr = n.tcp.Addr().String()
	}
	return nil
}

func anyPort(listen string) bool {
	_, port, err := net.SplitHostPort(listen)
	return err == nil && port == "0"
}

// transportLimits slows a worker-only node's timers. It keeps a connection to every
// server (see warmServers), so each server responds to the keep-alives of the whole fleet.
func (n *Node) transportLimits() transport.Limits {
	limits := transport.Limits{Streams: baseStreams * n.offer.Load().Scale()}
	if n.workerOnly() {
		limits.KeepAlive, limits.Upkeep = time.Second, time.Second
	}
	return limits
}

func (n *Node) listenOnce(secret []byte) error {
	tcp, err := net.Listen("tcp", n.cfg.Listen)
	if err != nil {
		return err
	}
	host, _, err := net.SplitHostPort(n.cfg.Listen)
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	port := tcp.Addr().(*net.TCPAddr).Port
	addr := net.JoinHostPort(host, strconv.Itoa(port))
	socket, err := n.relaySocket(addr)
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	mux, err := transport.Listen(transport.Config{
		Addr: addr, PacketConn: socket, NodeID: n.id, ClusterID: n.clusterID,
		Certificate: n.identity.PeerCertificate, PublicCertificate: n.identity.PublicCertificate, Roots: n.identity.Roots,
		Revoked: n.revoked, ConfirmWorker: n.confirmWorker,
		OnEvidence: n.evidence, OnRejected: n.auditRejectedPeers(), ResetSecret: secret, Logger: n.log.Named("transport"),
		Limits: n.transportLimits(), ServeDialled: n.workerOnly(),
	})
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	n.tcp, n.mux = tcp, mux
	return nil
}

// serveAPI serves clients over HTTPS and the owner of the data folder over a
// unix socket.
func (n *Node) serveAPI() error {
	n.followPolicy()
	server, err := api.New(api.Config{
		Backend: backend{n}, Host: n.features, Limits: api.Limits{LongInFlight: baseLongRequests * int(n.offer.Load().Scale()), LargeInFlight: int(n.offer.Load().Scale())},
		Grants: n.grants, Logger: n.log.Named("api"), Registry: n.registry, Now: n.now, Version: Version(),
		Minter: &auth.Minter{Rand: rand.Reader, CAPin: n.issuer.Pin, Addrs: n.joinAddrs},
	})
	if err != nil {
		return fmt.Errorf("API: %w", err)
	}
	n.server.Store(server)
	if err := n.listenUnix(); err != nil {
		return err
	}
	conf := &tls.Config{
		MinVersion:     tls.VersionTLS13,
		NextProtos:     []string{"h2", "http/1.1"},
		GetCertificate: n.identity.PublicCertificate,
	}
	// Not the node's own context: what is short may still end well.
	n.asked, n.endAll = context.WithCancel(context.WithoutCancel(n.ctx))
	secure, err := api.NewTLSListener(n.tcp, conf, api.Handshakes{Divert: linksOf(n.features)}, n.registry, n.log.Named("http"))
	if err != nil {
		return fmt.Errorf("API: %w", err)
	}
	n.serveHTTP(server, secure)
	n.serveHTTP(n.withOwnersRoutes(server), n.unix)
	return nil
}

// linksOf keeps the links of other nodes apart from the clients on the TCP port.
func linksOf(h *feature.Host) relay.Diversion {
	return relay.Diversion{Protocol: transport.LinkProtocol, Accept: links.Feature.Of(h).Accept}
}

func (n *Node) listenUnix() (err error) {
	// A socket that a crash left would be in the way; the store's lock says
	// that no other node serves it.
	if err := os.Remove(n.folder.Socket()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("unix socket: %w", err)
	}
	if n.unix, err = unixsock.Listen(n.folder.Socket()); err != nil {
		return fmt.Errorf("unix socket: %w", err)
	}
	if err := os.Chmod(n.folder.Socket(), 0o600); err != nil {
		return fmt.Errorf("unix socket: %w", err)
	}
	return nil
}

func (n *Node) serveHTTP(handler http.Handler, l net.Listener) {
	s := api.NewHTTPServer(handler, n.log.Named("http"), auth.ConnContext)
	s.BaseContext = func(net.Listener) context.Context { return pipeline.ForRequests(n.asked) }
	n.api = append(n.api, s)
	n.serving.Go(func() {
		if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			n.fail(fmt.Errorf("serve clients on %s: %w", l.Addr(), err))
		}
	})
}

func (n *Node) lookupToken(id string) (auth.Token, bool) {
	v, ok := n.state.TokenByID(id)
	return auth.Token{Role: v.Role, Hash: v.Hash, Expires: v.Expires, Rotation: v.Rotation, Spent: v.Uses != 0 && v.Used >= v.Uses}, ok
}

// tokenName is for rules that name tokens.
func (n *Node) tokenName(id string) string {
	v, exists := n.state.TokenByID(id)
	if !exists { // rules still decide about its work
		former, _ := fsm.FormerOwners.Get(n.state, "token:"+id)
		v.Name, v.Terms = former.Name, &former.Terms
	}
	if v.TermsOrZero().Delegated {
		return ""
	}
	return v.Name
}

// followPolicy has grants decided by the rules that the state has now.
func (n *Node) followPolicy() {
	n.rules.Lock()
	defer n.rules.Unlock()
	text := n.state.Policy()
	n.grants.Set(text)
	if warning := n.grants.Warning(text); warning != "" {
		n.log.Warn("the cluster's policy needs correcting", "problem", warning)
	}
}

// joinAddrs are the addresses that a join token carries: this node's, and a
// few others in case it is down by then.
func (n *Node) joinAddrs() []string {
	out := []string{n.addr}
	for _, a := range n.peers.Servers() {
		if a != n.addr && len(out) < 5 {
			out = append(out, a)
		}
	}
	return out
}

func (n *Node) openForward(ctx context.Context, leader string) (net.Conn, error) {
	ctx, done := n.reads.WhileLeader(ctx, leader)
	defer done()
	return n.peers.RPC.Stream(ctx, leader, methodForward, nil)
}

// The bounds of a small node, which the offer's Scale multiplies.
const (
	baseStreams      = 512 // of a connection from another node
	baseLongRequests = 4096
)

// watchSocket ends a node that has lost its socket: nothing else would show
// before every connection has timed out. A socket that the node closed itself,
// see raftLink, is no loss: the raft group says why once it has done what the
// reason asks for, and must not be stopped meanwhile.
func (n *Node) watchSocket() {
	select {
	case <-n.mux.Done():
		if err := n.mux.Err(); err != nil {
			n.fail(fmt.Errorf("the socket for node traffic failed: %w", err))
		}
	case <-n.ctx.Done():
	}
}

// ownerUID is who owns the data folder.
func (n *Node) ownerUID() uint32 { return uint32(os.Geteuid()) }
