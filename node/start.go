package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"holdfast/consensus"
	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/node/audit"
	"holdfast/node/auth"
	"holdfast/node/forward"
	"holdfast/node/internal/lib/diskspace"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/monitors/clock"
	"holdfast/node/policy"
	"holdfast/node/rpc"
	"holdfast/node/worker"
	"holdfast/node/worker/outputs"
	"holdfast/transport"
	"holdfast/transport/gossip"
	"holdfast/transport/pki"
	"holdfast/transport/rafttransport"
)

// start is Start with other parts.
func start(ctx context.Context, cfg Config, logger hclog.Logger, p parts) (_ *Node, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configuration: %w", err)
	}
	n := &Node{
		cfg: cfg, parts: p, log: logger, now: func() time.Time { return time.Now().Add(cfg.ClockAhead) }, folder: folder(cfg.Data),
		incarnation: rand.Uint64() | 1, // 0 would mean "none"
		started:     time.Now(),
		registry:    prometheus.NewRegistry(), grouped: make(chan struct{}), stopped: make(chan struct{}),
	}
	n.outcomes = outcome.NewTracker(n.now)
	n.stalls.noticed = make(chan struct{}, 1)
	n.ctx, n.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	n.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	defer func() {
		if err != nil {
			n.cancel(err)
			n.release()
		}
	}()
	opened, err := n.folder.undoFSGroup()
	if err != nil {
		return nil, fmt.Errorf("restrict access to the data directory: %w", err)
	}
	if opened {
		n.log.Warn("the data directory had been opened to a group, and is private again; remove the pod's fsGroup, which also changes the modes of unpacked files")
	}
	if _, err := cfg.Join.secrets(); err != nil && n.folder.initialised() {
		n.log.Warn("no node can join here with a secret", "error", err)
	}
	if err := n.applyEphemeral(); err != nil {
		return nil, err
	}
	first, err := n.newOffer(cfg)
	if err != nil {
		return nil, err
	}
	n.offer.Store(first)
	if n.folder.isWorker() {
		if err := n.startWorkerOnly(ctx); err != nil {
			return nil, err
		}
		return n, nil
	}
	for _, step := range []func() error{
		n.openFolder, n.listen, n.claimIdentity, n.startSandboxes, n.openOutputs, n.joinGroup, n.startGossip, n.serveAPI,
	} {
		if err := step(); err != nil {
			return nil, err
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
	n.startWorker()
	n.work.Go(n.watchSocket)
	n.work.Go(n.keepCertificate)
	n.work.Go(n.keepPeers)
	n.work.Go(n.replacePredecessors)
	n.work.Go(n.awaitFirstCopies)
	n.work.Go(n.watchPeerList)
	n.work.Go(n.watchDuplicates)
	n.work.Go(n.keepWitnesses)
	n.work.Go(n.watchLog)
	n.work.Go(n.watchStalls)
	n.work.Go(n.sweepOutputs)
	n.work.Go(func() { n.features.Run(n.ctx) })
	n.log.Info("node serves", "id", n.id, "addr", n.addr, "cluster", n.clusterID, "version", Version())
	if w := n.mux.ReceiveBufferWarning(); w != "" {
		n.log.Warn(w)
	}
	return n, nil
}

// openFolder reads who this node is and opens its log.
func (n *Node) openFolder() error {
	err := n.loadCredentials()
	if err != nil {
		return err
	}
	key := n.creds.storeKey
	n.store, err = storage.Open(storage.Options{
		Dir: string(n.folder), Key: key, NodeID: n.id, ClusterID: n.clusterID, Logger: n.log.Named("storage"),
		Backend:    n.parts.backend,
		StallLimit: time.Duration(n.cfg.StallLimit),
		OnStall:    n.diskStalls,
		OnFailed: func(err error) {
			n.abandon(fmt.Errorf("the log could not be written and cannot be trusted until a restart: %w", err))
		},
	})
	if err != nil {
		return n.adviseRejoin(fmt.Errorf("open the log in %s: %w", n.folder, err))
	}
	if err := n.openLocalFiles(); err != nil {
		return err
	}
	n.state = n.newState()
	n.auth = auth.New(auth.Config{Lookup: n.lookupToken, Refresh: n.refresh, StateNow: n.state.Now, Now: n.now, OwnerUID: n.ownerUID()})
	n.grants = policy.NewGrants(n.tokenName)
	return nil
}

// openLocalFiles opens the address book and the audit log.
func (n *Node) openLocalFiles() error {
	peers, err := n.folder.readPeers()
	if err != nil {
		n.log.Warn("starting without remembered addresses", "error", err)
	}
	n.book = addressBook{addrs: peers, save: n.folder.savePeers}
	n.audit, err = audit.Open(audit.Config{
		Dir: n.folder.audit(), Key: n.creds.storeKey.Subkey(auditLabel), Now: n.now,
		OnError: func(err error) {
			n.log.Error("the audit log cannot be written: changes are refused until it can", "error", err)
		},
	})
	if err != nil {
		return fmt.Errorf("open the audit log in %s: %w", n.folder.audit(), err)
	}
	n.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_node_audit_records", Help: "Records ever written to this node's audit log. Never decreases.",
	}, func() float64 { return float64(n.audit.Head().Seq) }))
	return nil
}

// adviseRejoin adds what to do to an error that only a new identity ends.
func (n *Node) adviseRejoin(err error) error {
	if !storage.NeedsRejoin(err) {
		return err
	}
	return fmt.Errorf("%w\nThis node may have lost acknowledged entries or votes, so it must not vote under its old identity. Remove it (holdfast nodes remove %s), save config.yaml and audit from %s, delete that directory, and join again with a new token", err, n.id, n.folder)
}

// auditLabel names the key of the audit log's hashes: who can write the files
// but not read the store's key cannot make a new chain.
const auditLabel = "holdfast/audit/v1"

func (n *Node) openOutputs() (err error) {
	key := n.creds.storeKey
	n.disk = diskspace.New(n.cfg.Data)
	n.disk.CacheMinFree = n.cfg.CacheMinFree
	n.outputs, err = outputs.Open(outputs.Config{
		Dir: n.folder.outputs(), Key: key.Subkey(storage.LabelOutputs), MaxBytes: n.cfg.OutputBytes, Logger: n.log.Named("outputs"),
		Forgotten: n.state.Forgotten, Space: n.disk.Ensure,
		MaxAge: math.MaxInt64, // this host's clock may be wrong: dropDeleted applies the retention
	})
	if err != nil {
		return fmt.Errorf("open the outputs in %s: %w", n.folder.outputs(), err)
	}
	return nil
}

// joinGroup takes this node's part in the raft group.
func (n *Node) joinGroup() error {
	var err error
	n.raft, err = rafttransport.New(rafttransport.Config{
		Mux: n.mux, LocalAddr: n.addr, Resolve: n.resolve, Logger: n.log.Named("raft-transport"),
	})
	if err != nil {
		return fmt.Errorf("raft transport: %w", err)
	}
	// What the group's callbacks use must be there before they can come.
	n.rpc = &rpc.Client{Open: n.openStream(transport.RPC)}
	n.bulk = &rpc.Client{Open: n.openStream(transport.Bulk)}
	n.reads.ask, n.hashes.ask = n.askReadIndex, n.hashState
	n.settling.calls.ask = n.callRoll
	n.settling.copying.Store(fileExists(n.folder.copyingMark()))
	n.newLeader()
	n.newWorker()
	stable := time.Duration(n.cfg.Stable)
	n.group, err = consensus.Open(consensus.Config{
		ID: n.id, Transport: raftLink{n.raft, n.mux},
		Logs: n.store.Logs(), Stable: n.store.Stable(), Snapshots: n.store.Snapshots(),
		State: consensus.Adapt(n.state), EncodeBatch: fsm.EncodeBatch, CheckSnapshot: n.checkSnapshot, Gate: n.state.Gate,
		Compress: storage.Compressing, Decompress: storage.Decompressing,
		Timing: consensus.Timing{
			Heartbeat: time.Duration(n.cfg.Raft.Heartbeat), Election: time.Duration(n.cfg.Raft.Election), Lease: time.Duration(n.cfg.Raft.Lease),
		},
		Autopilot: consensus.AutopilotConfig{
			MaxVoters: n.cfg.Voters, Stable: stable, Dead: time.Duration(n.cfg.ReplaceAfter), Interval: min(time.Second, stable),
			Removed: func(id string) bool { return n.state.Revoked(fsm.NodeID(id)) }, MayDemote: n.mayDemote,
		},
		ReadClock: clock.Reader(n.rpc), LastStamp: n.state.LastStamp, Writable: n.logWritable,
		Now: n.now, Elapsed: bootClock, Metrics: n.registry, Logger: n.raftLogger(),
		OnFatal: n.fail, OnApplied: n.applied, OnRestored: n.restored,
		OnSnapshot: func(err error) { n.outcomes.Report(outcome.Background, "take snapshots", err) },
	})
	if err != nil {
		return n.adviseRejoin(fmt.Errorf("start the raft group: %w", err))
	}
	close(n.grouped)
	n.forward = forward.New(forward.Config{Group: n.group, Gate: n.state.Gate, Open: n.openForward, Logger: n.log.Named("forward"), Now: n.now})
	methods := n.serveRPC()
	n.serveIdentity(methods)
	n.serveSuccession(methods)
	n.startProber(methods)
	if err := n.buildFeatures(methods); err != nil {
		return err
	}
	n.checkIntegrity()
	if n.gossip, err = gossip.New(gossip.Config{Mux: n.mux, Advertise: n.addr, Logger: n.log.Named("gossip")}); err != nil {
		return fmt.Errorf("gossip transport: %w", err)
	}
	_ = n.renewIfDue(n.ctx) // with an ended certificate it would pass for a removed node
	n.leader.Start(n.group)
	if err := n.mux.Serve(); err != nil {
		return err
	}
	n.group.OnLeaderChange(func(l consensus.LeaderInfo) { n.leaderChanged(n.prober, l) })
	return nil
}

// raftLink is the raft transport as consensus uses it: a node that gives up
// says so to its peers at once, by closing everything.
type raftLink struct {
	*rafttransport.Transport
	mux *transport.Mux
}

// Cut ends this node's conversations with its peers.
func (l raftLink) Cut(string) { go func() { _ = l.mux.Close() }() }

func (n *Node) applied(_ uint64, changes []fsm.Change) {
	n.leader.Applied(changes)
	n.watch.changed(changes)
	for i := range changes {
		switch changes[i].Kind {
		case fsm.ChangeNode:
			n.nodeChanged(changes[i].Node)
		case fsm.ChangeCluster:
			n.followPolicy()
		}
	}
}

// nodeChanged runs on the apply goroutine.
func (n *Node) nodeChanged(id fsm.NodeID) {
	if !n.state.Revoked(id) {
		return
	}
	if string(id) == n.id {
		n.fail(ErrRemoved)
		return
	}
	n.work.Go(func() {
		n.mux.CloseNode(string(id))
		if err := n.book.forget(string(id)); err != nil {
			n.log.Warn("address book not stored", "error", err)
		}
	})
}

// restored runs on the apply goroutine: everything may have changed, and no
// change tells of it.
func (n *Node) restored(uint64) {
	n.watch.all()
	n.followPolicy()
	n.leader.Restored()
	for _, node := range n.state.Nodes() {
		if node.Removed {
			n.nodeChanged(node.ID)
		}
	}
}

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

// newWorker makes what runs tasks here.
func (n *Node) newWorker() {
	n.worker = worker.New(worker.Config{
		Node: fsm.NodeID(n.id), Incarnation: n.incarnation, Capacity: n.offer.Load().capacity,
		Connect: n.connectWorker, Register: n.register, Executor: n.attempts(), Outputs: n.outputs,
		Now: bootClock, Logger: n.log.Named("worker"), Registerer: n.registry,
	})
}

// startWorker runs tasks here, once the proof of isolation is there and the
// cluster knows this incarnation.
func (n *Node) startWorker() {
	n.workerDone = make(chan struct{})
	// Not the node's own context: a node that stops drains its worker first.
	ctx, cancel := context.WithCancel(context.WithoutCancel(n.ctx))
	n.stopWorker = cancel
	go func() {
		defer close(n.workerDone)
		<-n.proved
		err := n.register(ctx)
		if err == nil { // also where no task can run: a node without a lease counts as lost
			err = n.worker.Run(ctx)
			n.storeResults()
		}
		n.workerEnded(err)
	}()
}

func (n *Node) workerEnded(err error) {
	var refused *rpc.Error
	switch {
	case err == nil, errors.Is(err, context.Canceled):
	case errors.Is(err, worker.ErrRemoved), errors.As(err, &refused) && refused.Code == rpc.CodeForbidden:
		n.fail(fmt.Errorf("%w: %w", ErrRemoved, err))
	default:
		n.fail(err)
	}
}

// ownerUID is who owns the data folder.
func (n *Node) ownerUID() uint32 { return uint32(os.Geteuid()) }

// resetSecret lets peers learn of a restart from their next packet.
func resetSecret(c *credentials) ([]byte, error) { return pki.ResetSecret(c.key) }
