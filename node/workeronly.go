package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/consensus/storage"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/uplink"
	"holdfast/node/internal/work/ephemeral"
	"holdfast/node/rpc"
	"holdfast/transport"
	"holdfast/transport/gossip"
	"holdfast/transport/pki"
)

// This file starts a worker-only node: a Node with an uplink and without a store,
// group, forwarder, leader or API. Its state stays empty.

// rosterRefresh is how long a worker may take, on average, to learn that a server
// was added or removed while its session with the leader lasts.
const rosterRefresh = 10 * time.Second

// isWorker reports whether the directory belongs to a worker-only node.
func (f folder) isWorker() bool {
	leaf, err := readCert(f.nodeCert())
	return err == nil && pki.IsWorker(leaf)
}

func (n *Node) workerOnly() bool { return n.uplink != nil }

func (n *Node) startWorkerOnly(ctx context.Context) error {
	for _, step := range []func() error{
		n.openWorkerDirectory, n.listen, n.claimIdentity, n.startSandboxes, n.openOutputs, n.serveServers, n.startGossip, n.serveWorkerClients,
	} {
		if err := errors.Join(step(), ctx.Err()); err != nil {
			return err
		}
	}
	close(n.grouped) // starts the isolation self-test
	n.startWorker()
	n.work.Go(n.watchSocket)
	n.work.Go(n.watchStalls)
	n.work.Go(n.keepCertificate)
	n.work.Go(n.keepRoster)
	n.work.Go(n.leaveWhenIdle)
	n.work.Go(n.sweepOutputs)
	n.work.Go(func() { n.features.Run(n.ctx) })
	n.log.Info("worker-only node serves", "id", n.id, "addr", n.addr, "cluster", n.clusterID, "version", Version())
	return nil
}

// unlockWorkerDirectory releases the lock before it closes the file. A child that has
// been forked and has yet to exec shares the descriptor, and would keep the lock.
func (n *Node) unlockWorkerDirectory() error {
	err := unix.Flock(int(n.lock.Fd()), unix.LOCK_UN)
	return errors.Join(err, n.lock.Close())
}

func (n *Node) openWorkerDirectory() (err error) {
	// On a server, the store holds this lock.
	if n.lock, err = os.OpenFile(n.folder.path("lock"), os.O_RDWR|os.O_CREATE, 0o600); err == nil {
		err = unix.Flock(int(n.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	if errors.Is(err, unix.EWOULDBLOCK) {
		return fmt.Errorf("%s: %w by another process; stop it first", n.folder, storage.ErrInUse)
	}
	if err != nil {
		return fmt.Errorf("lock the data directory: %w", err)
	}
	if err := n.loadCredentials(); err != nil {
		return err
	}
	n.namesChanged.Store(false) // a worker's certificate has no host names
	if err := n.openLocalFiles(); err != nil {
		return err
	}
	removed, err := n.folder.readRemovedServers()
	if err != nil {
		return err
	}
	n.state = n.newState()
	n.uplink = uplink.New(uplink.Config{
		Contacts: n.book.all(), Seeds: n.cfg.Peers, Ask: n.askRoster, Save: n.saveContacts,
		Removed: removed, OnRemoved: n.dropRemovedServers,
		Callers: func() map[string]string { return n.mux.CallingServers() }, // the mux comes later
	})
	return nil
}

func (n *Node) saveContacts(contacts map[string]string) {
	for id, addr := range contacts {
		n.note(id, addr)
	}
	for id := range n.book.all() {
		if contacts[id] == "" {
			_ = n.book.forget(id) // a stale entry costs one dial at the next start
		}
	}
}

// serveServers builds the features and serves their methods to servers.
func (n *Node) serveServers() (err error) {
	n.rpc = &rpc.Client{Open: n.openStream(transport.RPC)}
	n.bulk = &rpc.Client{Open: n.openStream(transport.Bulk)}
	n.newWorker()
	methods := rpc.NewServer(n.log.Named("rpc"))
	methods.Scale = n.scale()
	n.serveIdentity(methods)
	n.serveSuccession(methods)
	methods.Handle(ephemeral.MethodIdleExit, n.answerIdleExit)
	methods.HandleStream(methodStoredOutput, n.serveStoredOutput)
	methods.Handle(methodCallBack, func(ctx context.Context, server string, _ []byte) (any, error) {
		_, err := n.mux.Dial(ctx, n.uplink.Addrs()[server], transport.Bulk, server)
		return nil, err
	})
	serve := func(ctx context.Context, s *transport.Stream) {
		peer := s.Conn().PeerNodeID()
		// The mux has refused other workers, and the servers whose removal this node has heard of.
		methods.ServeStreamIf(ctx, peer, s, func(string) bool { return n.uplink.IsServer(ctx, peer) })
	}
	for _, class := range []transport.Class{transport.RPC, transport.Bulk} {
		n.mux.HandleStream(class, kindRPC, serve)
	}
	n.features = &feature.Host{
		NodeID: n.id, ClusterID: n.clusterID, DataDir: n.cfg.Data, Log: n.log, Metrics: n.registry, Now: n.now, AuditLog: n.audit, Certificate: n.cert.Get,
		RPC: methods, Peers: n.rpc, Bulk: n.bulk, LeaderID: n.uplink.Leader, Servers: n.uplink.Contacts,
	}
	if err := n.buildHost(); err != nil {
		return err
	}
	if n.gossip, err = gossip.New(gossip.Config{Mux: n.mux, Advertise: n.addr, Logger: n.log.Named("gossip")}); err != nil {
		return fmt.Errorf("gossip transport: %w", err)
	}
	return n.mux.Serve()
}

func (n *Node) askRoster(ctx context.Context, id, addr string) (roster uplink.Roster, err error) {
	conn, err := n.mux.Dial(ctx, addr, transport.RPC, id)
	if err != nil {
		return roster, err
	}
	if conn.PeerIsWorker() {
		return roster, fmt.Errorf("%s: %w", addr, transport.ErrWorker)
	}
	c := rpc.Client{Open: func(ctx context.Context, _ string) (net.Conn, error) { return conn.OpenKind(ctx, kindRPC) }}
	err = c.Call(ctx, conn.PeerNodeID(), methodRoster, nil, &roster)
	return roster, err
}

func (n *Node) locateLeader(ctx context.Context) (string, error) {
	leader, err := n.uplink.Locate(ctx)
	if errors.Is(err, uplink.ErrRefused) {
		n.fail(fmt.Errorf("%w: %w", ErrRemoved, err))
	}
	if err == nil {
		n.warmServers()
	}
	return leader, err
}

// warmServers keeps a connection to every server, on which that server can call this
// worker. A new leader also needs no handshake from every worker.
func (n *Node) warmServers() {
	var servers []transport.Peer
	for id, addr := range n.uplink.Addrs() {
		servers = append(servers, transport.Peer{NodeID: id, Addr: addr, Classes: []transport.Class{transport.RPC}})
	}
	n.mux.Warm(servers)
}

func (n *Node) keepRoster() {
	every := cmp.Or(n.cfg.RosterEvery, rosterRefresh)
	for {
		n.uplink.CheckRemovals(n.ctx)
		if _, err := n.locateLeader(n.ctx); err != nil && n.ctx.Err() == nil {
			n.log.Warn("this worker has no leader; retrying", "error", err)
		}
		select {
		case <-time.After(every/2 + rand.N(every)):
		case <-n.ctx.Done():
			return
		}
	}
}

// callLeader makes an idempotent call from a worker-only node.
func (n *Node) callLeader(ctx context.Context, method string, req, resp any) error {
	call := func(leader string) error {
		ctx, cancel := context.WithTimeout(ctx, registerPatience)
		defer cancel()
		return n.rpc.Call(ctx, leader, method, req, resp)
	}
	if leader := n.uplink.Leader(); leader != "" && call(leader) == nil {
		return nil
	}
	leader, err := n.locateLeader(ctx)
	if err != nil {
		return err
	}
	return call(leader)
}

func (n *Node) connectUplink(ctx context.Context) (io.ReadWriteCloser, error) {
	leader, err := n.locateLeader(ctx)
	if err != nil {
		return nil, err
	}
	return n.rpc.Stream(ctx, leader, methodWorker, nil)
}
