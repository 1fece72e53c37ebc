package sandbox

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/rawclone"
)

// Config of a Runtime.
type Config struct {
	// CgroupParent names this node's groups ("holdfast-<CgroupParent>") and must
	// be its own among the nodes of one machine: [a-z0-9-]{1,64}.
	CgroupParent string
	// UIDBase is the first host user ID of the range that attempts run under,
	// one each, and UIDCount its length. Nobody else may use the range. Zero
	// takes 65,536 IDs above 2,000,000,000, chosen by CgroupParent.
	UIDBase, UIDCount int
	// HostUsers are the accounts that a Mount may name. Root is refused.
	HostUsers []User
	// AccountUIDs and AccountGIDs are the IDs that a Spec's Account may have.
	AccountUIDs, AccountGIDs []IDRange
	// Warm is how many sandboxes are kept ready from the first task on, and
	// WarmMax how many at most when many are asked for at a time; at least Warm.
	// Each takes some 0.5 MiB and saves its task some ms. Zero keeps none; every
	// task may also start cold.
	Warm, WarmMax int
	// Root is a folder whose system folders (usr, bin, lib and so on) the
	// sandboxes show in place of the host's. Empty is the host's.
	Root string
	// Etc are files and directories below /etc that sandboxes see besides the unchanged
	// files of packages, as far as every user may read them.
	Etc []string
	// AllowMissing names walls that this machine may lack, of those that
	// Weakenable lists. One that is missing and not named here is a reason to
	// run nothing.
	AllowMissing []string
	// TrialDir is where Examine calls TryVolumes; empty leaves that out.
	TrialDir string
	// GVisor is the directory that Examine gives NewGVisor.
	GVisor string
	// Devices prepares for sandboxes with Spec.Devices.
	Devices bool
	// Logger may be nil.
	Logger hclog.Logger
}

const (
	defaultUIDCount = 1 << 16
	// Above systemd's ranges (they end at 1,879,048,191) and with all slots
	// below 2^31-1, which some tools take for the largest ID.
	defaultUIDStart = 2_000_000_000
	defaultUIDSlots = 2048
)

// startPatience bounds the setup of one sandbox, which takes a few ms. A
// machine that pages may take long; a hung one must not hold callers for ever.
const startPatience = 30 * time.Second

// Runtime starts sandboxes on this machine. It is safe for concurrent use.
type Runtime struct {
	*machine

	warmLeast int
	warmSize  int // at most; 0 is no pool
	wg        sync.WaitGroup
	closeOnce sync.Once

	warmStarts, coldStarts atomic.Uint64
	colds                  atomic.Uint64 // cells made for one attempt, for their names

	networks networks

	mu     sync.Mutex  // before machine.state
	trial  volumeTrial // the latest
	living map[string]*Sandbox
	pool   *pool // from the first Start on
	slots  slots
}

// machine is what both runtimes need of the host: its cgroups, the launcher with its
// deadlines, and the cleanup after the node's death.
type machine struct {
	log      hclog.Logger
	uidBase  int
	uidCount int
	users    idMap
	groups   idMap
	host     hostFacts
	weaker   []string // sorted; what host lacks and may lack
	cgroups  *cgroup.Manager
	class    protocol.Class
	etc      []string         // Config.Etc
	off      protocol.Control // set by tests of this package alone

	// launcherDied kills what lives in that launcher. It must not block.
	launcherDied func(*launcherClient)

	holdUntil atomic.Int64  // see Extend; 0 = never called
	holdNews  chan struct{} // the deadline has changed

	outlastUntil atomic.Int64 // see OutlastTo
	holdMu       sync.Mutex   // orders the requests that tell the launcher the deadline; a leaf
	sentUntil    atomic.Int64 // the launcher's deadline is no later than this

	stopHold chan struct{} // closed by endHold
	holding  sync.WaitGroup

	launching sync.Mutex        // held while a launcher starts; before Runtime.mu and state
	burials   sync.WaitGroup    // of dead launchers; joined with launching held, or by keepHold
	cleanup   *rawclone.Cleanup // nil where nothing can run

	stuck  atomic.Int32 // sandboxes whose processes cannot die yet; see disposeLater
	fences fences

	state    sync.Mutex        // leaf
	cannot   *ErrCannotIsolate // why nothing can run; nil when it can
	launcher *launcherClient
	closed   bool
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
	m, err := newMachine(host, cfg, off)
	if err != nil {
		return nil, err
	}
	r := &Runtime{
		machine:   m,
		warmLeast: cfg.Warm,
		warmSize:  max(cfg.WarmMax, cfg.Warm),
		living:    map[string]*Sandbox{},
		slots:     newSlots(m.uidCount),
	}
	m.start(cfg.CgroupParent, r.killAllOf)
	return r, nil
}

// newMachine checks the configuration, and changes nothing on the host.
func newMachine(host hostFacts, cfg Config, off protocol.Control) (*machine, error) {
	if err := validID(cfg.CgroupParent); err != nil {
		return nil, fmt.Errorf("sandbox configuration: CgroupParent: %w", err)
	}
	if cfg.UIDBase == 0 && cfg.UIDCount == 0 {
		h := fnv.New32a()
		h.Write([]byte(cfg.CgroupParent))
		cfg.UIDCount = defaultUIDCount
		cfg.UIDBase = defaultUIDStart + int(h.Sum32()%defaultUIDSlots)*defaultUIDCount
	}
	if cfg.UIDBase < 1 || cfg.UIDCount < 2 || cfg.UIDBase+cfg.UIDCount > 1<<32-2 {
		return nil, fmt.Errorf("sandbox configuration: user IDs %d to %d are not a range of ordinary users", cfg.UIDBase, cfg.UIDBase+cfg.UIDCount-1)
	}
	users, groups, err := idMaps(cfg)
	if err != nil {
		return nil, fmt.Errorf("sandbox configuration: %w", err)
	}
	cfg.WarmMax = max(cfg.WarmMax, cfg.Warm)
	if cfg.Warm < 0 || cfg.WarmMax >= cfg.UIDCount/2 {
		return nil, fmt.Errorf("sandbox configuration: Warm is %d and WarmMax %d, want 0 to less than half of UIDCount", cfg.Warm, cfg.WarmMax)
	}
	if err := ValidAllowMissing(cfg.AllowMissing); err != nil {
		return nil, fmt.Errorf("sandbox configuration: AllowMissing: %w", err)
	}
	host.uids, host.allow = [2]int{cfg.UIDBase, cfg.UIDCount}, cfg.AllowMissing
	if cfg.Devices {
		host.addDevicesController()
	}
	if err := ValidEtc(cfg.Etc); err != nil {
		return nil, fmt.Errorf("sandbox configuration: Etc: %w", err)
	}
	cl := protocol.Class{Root: cfg.Root, Off: off}
	if err := cl.Validate(); err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	return &machine{
		log:      cfg.Logger.Named("sandbox"),
		uidBase:  cfg.UIDBase,
		uidCount: cfg.UIDCount,
		users:    users,
		groups:   groups,
		host:     host,
		class:    cl,
		etc:      cfg.Etc,
		off:      off,
		holdNews: make(chan struct{}, 1),
		stopHold: make(chan struct{}),
	}, nil
}

// start must be followed by refuseLaunches, endHold and close, even if nothing can run.
func (m *machine) start(parent string, launcherDied func(*launcherClient)) {
	m.launcherDied = launcherDied
	m.cannot = m.prepare(parent)
	m.holding.Go(m.keepHold)
	if m.cannot != nil {
		m.log.Warn("this machine cannot run tasks", "ability", m.cannot.Ability, "reason", m.cannot.Reason, "remedy", m.cannot.Remedy)
	}
}

// prepare makes the parent groups and starts the launcher, or says why nothing
// can run.
func (m *machine) prepare(parent string) *ErrCannotIsolate {
	if cannot := m.host.missing(); cannot != nil {
		return cannot
	}
	manager, err := cgroup.Open(m.host.controllers, parent)
	if err != nil {
		return cannotCgroup(err)
	}
	m.cgroups = manager
	if m.host.swapAccount == unknown {
		l := m.host.controllers[cgroup.Memory]
		l.Base = filepath.Join(l.Base, "holdfast-"+parent)
		m.host.swapAccount = swapAccounted(l)
		if cannot := m.host.missing(); cannot != nil {
			return cannot
		}
	}
	m.weaker = m.host.weaker()
	for _, q := range m.host.quirks() {
		m.log.Warn(q.Detail, "remedy", q.Remedy)
	}
	if m.off&protocol.CtlDebt == 0 {
		if m.cleanup, err = rawclone.StartCleanup(manager.Quotas()); err != nil {
			return &ErrCannotIsolate{Ability: "setup", Reason: err.Error(), Remedy: m.host.remedySetup()}
		}
	}
	if _, err := m.launch(); err != nil {
		return m.host.cannotLaunch(err)
	}
	return nil
}

// Check says whether sandboxes can be started; otherwise *ErrCannotIsolate.
func (r *Runtime) Check() error { return r.check() }

func (m *machine) check() error {
	m.state.Lock()
	defer m.state.Unlock()
	if m.cannot != nil {
		return m.cannot
	}
	return nil
}

// ErrClosed is returned by Start after Close.
var ErrClosed = errors.New("the sandbox runtime is closed")

// launch returns the living launcher; it starts a new one if the last died.
func (m *machine) launch() (*launcherClient, error) {
	m.launching.Lock()
	defer m.launching.Unlock()
	m.state.Lock()
	l, closed := m.launcher, m.closed
	m.state.Unlock()
	if closed {
		return nil, ErrClosed
	}
	if l != nil {
		if l.alive() {
			return l, nil
		}
		m.log.Error("the sandbox launcher died; starting another")
		m.bury(l)
	}
	l, err := startLauncher(m.class, m.etc, m.users, m.groups, m.weaker)
	if err != nil {
		return nil, err
	}
	// A deadline that has passed belongs to the last launcher's sandboxes; the
	// next Extend reaches this one before anything may start in it.
	if m.deadline() > linux.BootNanos() {
		if err := m.tellDeadline(l); err != nil {
			l.Close()
			return nil, err
		}
	}
	m.state.Lock()
	defer m.state.Unlock()
	if m.closed {
		l.Close()
		return nil, ErrClosed
	}
	m.launcher = l
	return l, nil
}

// bury ends a launcher that answers no more, and what lives in it. It does not wait:
// as PID 1 a launcher is gone only after its last sandbox.
func (m *machine) bury(l *launcherClient) {
	m.launcherDied(l)
	m.burials.Go(l.Close)
}

// refuseAll makes check fail from now on.
func (m *machine) refuseAll(why *ErrCannotIsolate) {
	m.state.Lock()
	defer m.state.Unlock()
	m.cannot = why
}

// refuseLaunches makes launch fail with ErrClosed from now on.
func (m *machine) refuseLaunches() {
	m.state.Lock()
	defer m.state.Unlock()
	m.closed = true
}

func (m *machine) isClosed() bool {
	m.state.Lock()
	defer m.state.Unlock()
	return m.closed
}

// close stops the launcher and removes the cgroups, once every sandbox is gone or stuck.
func (m *machine) close() (err error) {
	m.launching.Lock() // a start in flight notices closed
	defer m.launching.Unlock()
	stuck := m.stuck.Load()
	if m.launcher != nil {
		m.burials.Go(m.launcher.Close)
	}
	if stuck == 0 { // a launcher ends only after its last sandbox
		m.burials.Wait()
	}
	m.cleanup.End()
	if m.cgroups != nil {
		err = m.cgroups.Close()
	}
	if stuck > 0 {
		m.log.Warn("killed processes are stuck in a file system; the next start removes their cgroups", "sandboxes", stuck, "error", err)
		return nil
	}
	return err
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
	spec, err := spec.normalize()
	if err != nil && r.off&protocol.CtlCheck == 0 {
		return nil, err
	}
	task, err := encodeTask(spec, same(out.Stdout, out.Stderr))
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
		// with a warm cell (the kernel may have killed it for memory, say), a cold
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

// retryCold says whether a start that failed in a warm cell may do better in a
// cold one.
func retryCold(ctx context.Context, err error) bool {
	var bad *ErrInvalidSpec
	return ctx.Err() == nil && !errors.As(err, &bad)
}
