package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"holdfast/internal/unixsock"
	"holdfast/node/internal/lib/heir"
	"holdfast/node/internal/lib/tuning"
	"holdfast/node/internal/parts/datadir"
	"holdfast/node/internal/parts/enrol"
	"holdfast/sandbox"
	"holdfast/transport/pki"
)

// releasePatience bounds the end of a node that failed: a disk that hangs
// must not keep a dead node's process alive.
const releasePatience = 5 * time.Second

// Ready is what a node that serves says of itself.
type Ready struct {
	NodeID string
	Addr   string
	Socket string
	CAPin  string
	// CannotIsolate says why the node runs no tasks; nil if its sandboxes work.
	CannotIsolate *sandbox.ErrCannotIsolate
}

// Run runs the node in cfg.Data until ctx ends, then drains it. It calls
// ready once the node is a registered member that knows its leader. A node that leaves its cluster while it
// runs ends without an error, as does an ephemeral or a replaced worker that was removed earlier. A server with a
// join secret that was removed earlier waits until ctx ends.
func Run(ctx context.Context, cfg Config, ready func(Ready)) error {
	logger, closer, err := NewLogger(cfg.Log)
	if err != nil {
		return err
	}
	defer func() { _ = closer.Close() }()
	if err := tuning.RelaxTimers(); err != nil {
		logger.Debug("could not set timer slack: the node will use more CPU time", "error", err)
	}
	if err := tuning.PrepareHeap(tuning.ExpectedState(cfg.Data)); err != nil {
		logger.Debug("huge pages are unavailable: startup will take longer", "error", err)
	}
	if datadir.Dir(cfg.Data).Initialised() {
		if err := enrol.AwaitOwnName(ctx, cfg, logger, net.DefaultResolver.LookupHost); err != nil {
			return err
		}
	}
	if f := datadir.Dir(cfg.Data); f.WasReplaced() && datadir.Exists(f.RemovedMark()) { // its unit may start at each boot
		logger.Info("another worker has replaced this one: disable its unit, and delete its data directory", "data", cfg.Data)
		return nil
	}
	// An orchestrator restarts a server whatever its exit code.
	orchestrated := cfg.Join.IsServer() && !datadir.Dir(cfg.Data).IsWorker()
	if orchestrated && datadir.Dir(cfg.Data).Initialised() && datadir.Exists(datadir.Dir(cfg.Data).RemovedMark()) {
		return waitAsRemoved(ctx, cfg, logger, ErrRemoved)
	}
	n, err := Start(ctx, cfg, logger)
	if err != nil {
		return err
	}
	// Not before the node has its cgroup: on v2 another process in the group that it
	// left would keep the controllers from sandboxes.
	if _, err := heir.Start(); err != nil {
		logger.Debug("no heir process: if this node is killed, its peers will notice a few milliseconds later", "error", err)
	}
	if ready != nil && n.awaitLeader(ctx) {
		ready(Ready{NodeID: n.id, Addr: n.addr, Socket: n.Socket(), CAPin: pki.Pin(n.identity.CurrentCA()), CannotIsolate: n.sandboxes.CannotIsolate()})
	}
	select {
	case <-ctx.Done():
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), StopTimeout(n.offer.Load().Config))
		defer cancel()
		return n.Shutdown(grace)
	case <-n.Failed():
	}
	cause := n.Cause()
	ended := make(chan error, 1)
	go func() { ended <- n.Shutdown(context.WithoutCancel(ctx)) }()
	select {
	case err = <-ended:
		err = errors.Join(cause, err)
	case <-time.After(releasePatience): // on a slow machine, the isolation self-test takes longer
		err = fmt.Errorf("%w (and shutdown did not finish within %v)", cause, releasePatience)
	}
	// An ephemeral or a replaced worker is also removed while it is down, and that is a normal end.
	if errors.Is(cause, ErrRemoved) && (n.registered.Load() || n.ephemeral || n.folder.WasReplaced()) {
		n.markRemoved()
		return nil
	}
	if orchestrated && (errors.Is(cause, ErrRemoved) || errors.Is(cause, errRefused)) {
		return waitAsRemoved(ctx, cfg, logger, cause)
	}
	return err
}

// markRemoved tells 'deploy down --purge' and a spot machine's unit that the cluster no longer needs these files.
func (n *Node) markRemoved() {
	if err := os.WriteFile(n.folder.RemovedMark(), nil, 0o600); err != nil {
		n.log.Warn("could not record this node's removal in its data directory", "error", err)
	}
}

// awaitLeader returns once this node could do a client's work. False means
// that it is to stop instead.
func (n *Node) awaitLeader(ctx context.Context) bool {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for len(backend{n}.NotReady()) > 0 || !n.registered.Load() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		case <-n.Failed():
			return false
		}
	}
	return true
}

// Dev runs a one-node cluster in cfg.Data and makes it first if there is none.
// link, if not empty, is a path at which others find the node's socket.
func Dev(ctx context.Context, cfg Config, link string, ready func(Ready)) error {
	if !datadir.Dir(cfg.Data).Initialised() {
		if _, err := Init(ctx, cfg); err != nil {
			return err
		}
	}
	if link == "" {
		return Run(ctx, cfg, ready)
	}
	if err := os.MkdirAll(filepath.Dir(link), 0o700); err != nil {
		return fmt.Errorf("create the socket directory: %w", err)
	}
	withdraw := func() {}
	defer func() { withdraw() }() // of a node that failed
	return Run(ctx, cfg, func(r Ready) {
		withdraw = publish(r.Socket, link)
		// At once: who asks while this node drains is better served by another one.
		context.AfterFunc(ctx, withdraw)
		ready(r)
	})
}

// publish links socket to link, where the newest dev node is found, because that is
// the one that its user sees on the screen. withdraw gives the place back to the node
// that had it, if that one still runs. A socket that is there itself is a node's own,
// and stays.
func publish(socket, link string) (withdraw func()) {
	before, err := os.Readlink(link)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return func() {}
	}
	_ = os.Remove(link)
	if os.Symlink(socket, link) != nil {
		return func() {}
	}
	return sync.OnceFunc(func() {
		if now, err := os.Readlink(link); err != nil || now != socket {
			return // a newer node's
		}
		_ = os.Remove(link)
		if before == "" {
			return
		}
		if c, err := unixsock.Dial(context.Background(), before); err == nil {
			_ = c.Close()
			_ = os.Symlink(before, link)
		}
	})
}
