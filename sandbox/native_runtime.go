package sandbox

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/stdio"
)

// Runtime starts sandboxes on this machine. It is safe for concurrent use.
type Runtime struct {
	machine

	warmLeast int
	warmSize  int // at most; 0 is no pool
	wg        sync.WaitGroup
	closeOnce sync.Once

	warmStarts, coldStarts, reusedStarts atomic.Uint64
	colds                                atomic.Uint64 // inits made for one attempt, for their names

	networks networks
	ipc      ipcShares
	client   clientProgram

	mu     sync.Mutex  // before machine.state
	trial  volumeTrial // the latest
	living map[string]*Sandbox
	parked map[*Parked]bool
	pool   *pool // from the first Start on
	slots  slots
}

// New looks at the machine and starts the launcher. A machine that cannot
// isolate is no error here: such a node can still do everything but run tasks.
// Then Check says why, and Start refuses.
func New(cfg Config) (*Runtime, error) { return newRuntime(cfg, 0) }

func newRuntime(cfg Config, off protocol.Control) (*Runtime, error) {
	allowCoreLimit()
	return newRuntimeOn(readHostFacts(), cfg, off)
}

// newRuntimeOn is newRuntime on a machine that a test may make up.
func newRuntimeOn(host hostFacts, cfg Config, off protocol.Control) (*Runtime, error) {
	r := &Runtime{warmLeast: cfg.Warm, warmSize: max(cfg.WarmMax, cfg.Warm), living: map[string]*Sandbox{}, parked: map[*Parked]bool{}}
	if err := r.configure(host, cfg, off); err != nil {
		return nil, err
	}
	r.client = clientProgram{ClientProgram: cfg.Client, log: r.log}
	r.ipc.open = map[ipcKey]*ipcShare{}
	r.slots = newSlots(r.uidCount)
	r.start(cfg.CgroupParent, r.killAllOf)
	return r, nil
}

func (r *Runtime) livingSandboxes() []*Sandbox {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.living))
}

// killAllOf kills the sandboxes of a launcher.
func (r *Runtime) killAllOf(l *launcherClient) {
	for _, s := range r.livingSandboxes() {
		s.force(l)
	}
}

// RemoveStale kills and removes what a dead predecessor with the same
// CgroupParent left behind, and says how many sandboxes that was. Mounts, pid
// namespaces and their processes died with the predecessor's launcher; what
// remains are cgroups. Empty cgroups of other nodes that died on this machine
// and never came back go too. Call it before the first Start.
func (r *Runtime) RemoveStale() (int, error) {
	if r.cgroups == nil {
		return 0, nil
	}
	r.mu.Lock()
	late := len(r.living) > 0 || r.pool != nil
	r.mu.Unlock()
	if late {
		return 0, errors.New("remove stale sandboxes: our own are alive; it must come before the first start")
	}
	if n := r.cgroups.SweepOrphans(); n > 0 {
		r.log.Info("removed empty cgroups of nodes that are dead", "nodes", n)
	}
	return r.cgroups.Stale()
}

// Close kills every sandbox with EndShutdown, waits until they are gone and
// stops the launcher.
func (r *Runtime) Close() error {
	var err error
	r.closeOnce.Do(func() {
		r.refuseLaunches() // first, so that reserve adds no sandbox that is missed here
		for _, s := range r.livingSandboxes() {
			s.Kill(EndShutdown)
		}
		r.closeParked()
		r.wg.Wait()
		r.endHold()
		if r.pool != nil { // nobody starts one any more
			r.pool.close()
		}
		r.networks.close()
		err = r.machine.close()
	})
	return err
}

// reserve takes the ID for an attempt. One whose last attempt has ended is free
// in a moment.
func (r *Runtime) reserve(ctx context.Context, s *Sandbox) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for old := r.living[s.id]; old != nil && old.over(); old = r.living[s.id] {
		r.mu.Unlock()
		select {
		case <-old.gone:
		case <-ctx.Done():
		}
		r.mu.Lock()
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	if r.isClosed() {
		return ErrClosed
	}
	if err := r.check(); err != nil {
		return err
	}
	if r.living[s.id] != nil {
		return invalid("ID", "a sandbox %q is alive", s.id)
	}
	r.living[s.id] = s
	r.wg.Add(1)
	return nil
}

func (r *Runtime) release(s *Sandbox) {
	r.mu.Lock()
	delete(r.living, s.id)
	r.mu.Unlock()
	close(s.gone)
	r.wg.Done()
}

// warm returns the pool, if there is to be one. Its caller holds a reserved
// place, so Close is not past it.
func (r *Runtime) warm() *pool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pool == nil && r.warmSize > 0 {
		r.pool = r.newPool(r.warmLeast, r.warmSize)
	}
	return r.pool
}

// Start starts one sandbox and returns when the isolation is in force and the
// command was handed over. A command that cannot be executed is no error here
// but a Result with EndStartFailed. When ctx ends, the sandbox is killed, with
// EndTimeout after a deadline and EndCancelled otherwise.
//
// The error is *ErrInvalidSpec, *ErrCannotIsolate, ErrClosed, ctx's, or a
// failure of the machine.
func (r *Runtime) Start(ctx context.Context, spec Spec, out Streams) (*Sandbox, error) {
	defer spec.Parked.Close()
	spec, err := spec.normalize()
	if err != nil && r.off&protocol.CtlCheck == 0 {
		return nil, err
	}
	task, err := encodeTask(spec, stdio.Same(out.Stdout, out.Stderr))
	if err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	s := newSandbox(r, spec)
	if err := r.reserve(ctx, s); err != nil {
		return nil, err
	}
	s.refusals = r.cgroups.WatchRefusals(nil)
	s.reused = s.reuse(spec, out, task) == nil
	if s.reused {
		if !spec.proof() {
			r.reusedStarts.Add(1)
		}
		s.arm(ctx)
		return s, nil
	}
	defer func() {
		if spec.proof() {
			return
		}
		if p := r.warm(); p != nil {
			p.wake()
		}
	}()
	if !spec.proof() {
		r.networks.begin(spec.Owner)
	}
	err = s.open(ctx, spec, out, task)
	if errors.Is(err, errLauncherDied) || err != nil && s.warm && retryCold(ctx, err) {
		// The launcher may have died while nobody looked; and whatever is wrong
		// with a warm init (the kernel may have killed it for memory, say), a cold
		// one does not share it.
		s.undo()
		s.noWarm = true
		err = s.open(ctx, spec, out, task)
	}
	if err != nil {
		s.undo()
		r.release(s)
		close(s.done)
		return nil, fmt.Errorf("start sandbox %s: %w", spec.ID, err)
	}
	if s.warm {
		r.warmStarts.Add(1)
	} else if !spec.proof() {
		r.coldStarts.Add(1)
	}
	s.arm(ctx)
	return s, nil
}

// retryCold says whether a start that failed in a warm init may do better in a
// cold one.
func retryCold(ctx context.Context, err error) bool {
	var bad *ErrInvalidSpec
	return ctx.Err() == nil && !errors.As(err, &bad)
}
