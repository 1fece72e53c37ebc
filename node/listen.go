package node

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/client/unixsock"
	"holdfast/fsm"
	"holdfast/node/api"
	"holdfast/node/auth"
	"holdfast/node/policy"
	"holdfast/transport"
	"holdfast/transport/pki"
)

// listen takes the one port, UDP for the QUIC of nodes and fast clients, TCP for HTTPS.
func (n *Node) listen() error {
	secret, err := resetSecret(n.creds)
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
	limits := transport.Limits{Streams: baseStreams * n.scale()}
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
		Certificate: n.cert.Get, PublicCertificate: n.publicCertificate, Roots: n.roots,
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

// refreshPatience covers an election; a client waits for it.
const refreshPatience = 5 * time.Second

// refresh brings this node's state up to date.
func (n *Node) refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, refreshPatience)
	defer cancel()
	if _, err := (backend{n}).ReadBarrier(ctx, api.ReadOptions{}); err != nil {
		return fmt.Errorf("%w: %w", api.ErrNoLeader, err)
	}
	return nil
}

// serveAPI serves clients over HTTPS and the owner of the data folder over a
// unix socket.
func (n *Node) serveAPI() error {
	n.followPolicy()
	server, err := api.New(api.Config{
		Backend: backend{n}, Authenticator: n.auth, Limits: api.Limits{LongInFlight: baseLongRequests * int(n.scale()), LargeInFlight: int(n.scale())},
		Policy: policy.Default(), Grants: n.grants, Audit: n.audit, Logger: n.log.Named("api"), Registry: n.registry, Now: n.now, Version: Version(),
		Minter: &auth.Minter{Rand: rand.Reader, CAPin: n.pinBytes, Addrs: n.joinAddrs},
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
		GetCertificate: n.publicCertificate,
	}
	// Not the node's own context: what is short may still end well.
	n.asked, n.endAll = context.WithCancel(context.WithoutCancel(n.ctx))
	secure, err := api.NewTLSListener(n.tcp, conf, api.Handshakes{}, n.registry, n.log.Named("http"))
	if err != nil {
		return fmt.Errorf("API: %w", err)
	}
	n.serveHTTP(server, secure)
	n.serveHTTP(n.withOwnersRoutes(server), n.unix)
	return nil
}

func (n *Node) listenUnix() (err error) {
	// A socket that a crash left would be in the way; the store's lock says
	// that no other node serves it.
	if err := os.Remove(n.folder.socket()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("unix socket: %w", err)
	}
	if n.unix, err = unixsock.Listen(n.folder.socket()); err != nil {
		return fmt.Errorf("unix socket: %w", err)
	}
	if err := os.Chmod(n.folder.socket(), 0o600); err != nil {
		return fmt.Errorf("unix socket: %w", err)
	}
	return nil
}

func (n *Node) serveHTTP(handler http.Handler, l net.Listener) {
	s := api.NewHTTPServer(handler, n.log.Named("http"), auth.ConnContext)
	s.BaseContext = func(net.Listener) context.Context { return n.asked }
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

// pinBytes is the pin for a join token. It prefers the state's CA, because this node's
// own certificates follow the retirement of the old one up to a second later.
func (n *Node) pinBytes() [32]byte {
	ca := n.currentCA()
	if view := n.state.CA(); n.canIssue(view) {
		if current, err := pki.DecodeCerts(view.CAs[0].Cert); err == nil {
			ca = current[0]
		}
	}
	return sha256.Sum256(ca.RawSubjectPublicKeyInfo)
}

// joinAddrs are the addresses that a join token carries: this node's, and a
// few others in case it is down by then.
func (n *Node) joinAddrs() []string {
	out := []string{n.addr}
	for _, a := range n.knownPeers() {
		if a != n.addr && len(out) < 5 {
			out = append(out, a)
		}
	}
	return out
}

// connectWorker opens the worker's session with the leader; on the leader
// itself through a pipe, so that both ends are always the same code.
func (n *Node) connectWorker(ctx context.Context) (io.ReadWriteCloser, error) {
	if n.workerOnly() {
		return n.connectUplink(ctx)
	}
	leader := n.group.Leader()
	switch {
	case leader.Self:
		here, there := net.Pipe()
		n.work.Go(func() {
			if err := n.leader.Hub.Serve(n.ctx, fsm.NodeID(n.id), there); err != nil {
				n.log.Debug("the local worker's session ended", "error", err)
			}
		})
		return here, nil
	case leader.ID == "":
		return nil, errors.New("no leader is known")
	}
	return n.rpc.Stream(ctx, leader.ID, methodWorker, nil)
}

func (n *Node) openForward(ctx context.Context, leader string) (net.Conn, error) {
	ctx, done := n.whileLeader(ctx, leader)
	defer done()
	return n.rpc.Stream(ctx, leader, methodForward, nil)
}
