package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"

	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/framework/worker/outputs"
	"holdfast/node/internal/framework/worker/protocol"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/parts/results"
	"holdfast/node/internal/parts/sandboxes"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/slurmjob"
)

// startSandboxes prepares this host to run tasks, and starts the node's self-checks.
func (n *Node) startSandboxes() error {
	storageProbes, err := n.diskProbes()
	if err != nil {
		return err
	}
	cfg := sandboxes.Config{
		Node: n.id, Offer: n.offer.Load, Client: clientProgram(), StorageProbes: storageProbes, Stalled: n.stalls.LeftBehind,
		Audit: n.audit, Log: n.log, Metrics: n.registry, Outcomes: n.outcomes, Now: n.now,
	}
	if n.parts.executor != nil {
		n.sandboxes = sandboxes.Without(cfg, !n.parts.leaky)
		return nil
	}
	if n.sandboxes, err = sandboxes.Open(cfg); err != nil {
		return err
	}
	// The probes run beside the rest of the start, which waits for an election anyway; but not
	// while the state is read, which takes all that the processors can give.
	n.work.Go(func() { n.sandboxes.Run(n.ctx, n.grouped) })
	n.work.Go(n.announceChanges)
	return nil
}

func (n *Node) openOutputs() (err error) {
	key := n.identity.StoreKey
	n.outputs, err = outputs.Open(outputs.Config{
		Dir: n.folder.Outputs(), Key: key.Subkey(storage.LabelOutputs), MaxBytes: n.cfg.OutputBytes, Logger: n.log.Named("outputs"),
		Forgotten: n.state.Forgotten, Space: n.disk.Ensure,
		MaxAge: math.MaxInt64, // this host's clock may be wrong: dropDeleted applies the retention
	})
	if err != nil {
		return fmt.Errorf("open the outputs in %s: %w", n.folder.Outputs(), err)
	}
	return nil
}

// newWorker makes what runs tasks here.
func (n *Node) newWorker() {
	features := func() *feature.Host { return n.features }
	executor := n.parts.executor
	if executor == nil {
		executor = n.sandboxes.Executor(attemptHooks.Hooks(), features, n.description)
	}
	n.results = &results.Store{
		Dir: n.folder, Key: n.identity.StoreKey, Node: fsm.NodeID(n.id), SyncLogs: n.outputs.Sync, Log: n.log,
		Admit: func(namespace string, bytes int64) error {
			return workcopy.Feature.Of(n.features).MakeSpace(namespace, bytes)
		},
		Send: func(ctx context.Context, report fsm.Report) error {
			return n.askLeader(ctx, results.Method, report, func(ctx context.Context) error { return n.storedResultsHere(ctx, report) })
		},
		SendSteps: func(ctx context.Context, key protocol.Key, steps fsm.RecordSrunSteps) error {
			if n.workerOnly() { // it has had no session yet
				if _, err := n.peers.LocateLeader(ctx); err != nil {
					return err
				}
			}
			return slurmjob.SendSteps(ctx, n.features, key, steps)
		},
	}
	n.worker = worker.New(worker.Config{
		Node: fsm.NodeID(n.id), Incarnation: n.incarnation, Capacity: n.offer.Load().Capacity,
		Connect: n.connectWorker, Register: n.register, Executor: executor, Outputs: n.outputs,
		Results: n.results, Resume: attempt.Resume(features, resumers),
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
		<-n.sandboxes.Proved()
		err := n.register(ctx)
		if err == nil { // also where no task can run: a node without a lease counts as lost
			n.worker.Adopt(n.results.TakeUnfinished())
			err = n.worker.Run(ctx)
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
	return n.peers.RPC.Stream(ctx, leader.ID, methodWorker, nil)
}
