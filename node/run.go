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

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/client/unixsock"
	"holdfast/node/heir"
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
	if err := relaxTimers(); err != nil {
		logger.Debug("could not set timer slack: the node will use more CPU time", "error", err)
	}
	if err := makeRoom(expectedState(cfg.Data)); err != nil {
		logger.Debug("huge pages are unavailable: startup will take longer", "error", err)
	}
	if folder(cfg.Data).initialised() {
		if err := awaitOwnName(ctx, cfg, logger, net.DefaultResolver.LookupHost); err != nil {
			return err
		}
	}
	if f := folder(cfg.Data); f.wasReplaced() && fileExists(f.removedMark()) { // its unit may start at each boot
		logger.Info("another worker has replaced this one: disable its unit, and delete its data directory", "data", cfg.Data)
		return nil
	}
	// An orchestrator restarts a server whatever its exit code.
	orchestrated := cfg.Join.isServer() && !folder(cfg.Data).isWorker()
	if orchestrated && folder(cfg.Data).initialised() && fileExists(folder(cfg.Data).removedMark()) {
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
		ready(Ready{NodeID: n.id, Addr: n.addr, Socket: n.Socket(), CAPin: pki.Pin(n.currentCA()), CannotIsolate: n.cannotIsolate()})
	}
	select {
	case <-ctx.Done():
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.offer.Load().cfg.StopTimeout())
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
	if errors.Is(cause, ErrRemoved) && (n.registered.Load() || n.ephemeral || n.folder.wasReplaced()) {
		n.markRemoved()
		return nil
	}
	if orchestrated && (errors.Is(cause, ErrRemoved) || errors.Is(cause, errRefused)) {
		return waitAsRemoved(ctx, cfg, logger, cause)
	}
	return err
}

func (f folder) removedMark() string { return f.path("removed") }

// markRemoved tells 'deploy down --purge' and a spot machine's unit that the cluster no longer needs these files.
func (n *Node) markRemoved() {
	if err := os.WriteFile(n.folder.removedMark(), nil, 0o600); err != nil {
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

// waitReleased waits until no process holds the data folder: the lock is the
// last thing that a node lets go of.
func (f folder) waitReleased(ctx context.Context) error {
	lock, err := os.Open(f.path("lock"))
	if err != nil {
		return fmt.Errorf("see whether the node has ended: %w", err)
	}
	defer func() { _ = lock.Close() }()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return nil // closing the file gives it back
		}
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return fmt.Errorf("see whether the node has ended: %w", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("the node has left, but its process has not ended yet: %w", ctx.Err())
		}
	}
}

// waitIdle waits until a node runs nothing, at most for grace.
func waitIdle(ctx context.Context, c *client.Client, id string, grace time.Duration) error {
	end := time.NewTimer(grace)
	defer end.Stop()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		node, err := c.Node(ctx, id)
		if err != nil {
			return fmt.Errorf("ask for node %s: %w", id, err)
		}
		if node.Running == 0 {
			return nil
		}
		select {
		case <-end.C:
			return nil // what still runs is lost here, and tried elsewhere
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Dev runs a one-node cluster in cfg.Data and makes it first if there is none.
// link, if not empty, is a path at which others find the node's socket.
func Dev(ctx context.Context, cfg Config, link string, ready func(Ready)) error {
	if !folder(cfg.Data).initialised() {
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
