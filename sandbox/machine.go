package sandbox

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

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
	// AllowMissing names isolation layers that this machine may lack, of those that
	// Weakenable lists. One that is missing and not named here is a reason to
	// run nothing.
	AllowMissing []string
	// TrialDir is where Examine calls TryVolumes; empty leaves that out.
	TrialDir string
	// GVisor is the directory that Examine gives NewGVisor.
	GVisor string
	// Devices prepares for sandboxes with Spec.Devices.
	Devices bool
	// Client may be empty.
	Client ClientProgram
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

// ErrClosed is returned by Start after Close.
var ErrClosed = errors.New("the sandbox runtime is closed")

// UserIDs returns the host's user IDs that attempts run under, also if they are the default ones.
func (cfg Config) UserIDs() IDRange {
	base, count := cfg.uidRange()
	return IDRange{First: uint32(base), Last: uint32(base + count - 1)}
}

// Beside returns cfg with other default user IDs if those overlap a range. Configured ones stay.
func (cfg Config) Beside(other IDRange) Config {
	if cfg.UIDBase != 0 || cfg.UIDCount != 0 {
		return cfg
	}
	cfg.UIDBase, cfg.UIDCount = cfg.uidRange()
	for range defaultUIDSlots {
		if own := cfg.UserIDs(); own.First > other.Last || other.First > own.Last {
			break
		}
		cfg.UIDBase = defaultUIDStart + (cfg.UIDBase-defaultUIDStart+defaultUIDCount)%(defaultUIDSlots*defaultUIDCount)
	}
	return cfg
}

func (cfg Config) uidRange() (base, count int) {
	if cfg.UIDBase != 0 || cfg.UIDCount != 0 {
		return cfg.UIDBase, cfg.UIDCount
	}
	h := fnv.New32a()
	h.Write([]byte(cfg.CgroupParent))
	return defaultUIDStart + int(h.Sum32()%defaultUIDSlots)*defaultUIDCount, defaultUIDCount
}

// configure checks the configuration, and changes nothing on the host.
func (m *machine) configure(host hostFacts, cfg Config, off protocol.Control) error {
	if err := validID(cfg.CgroupParent); err != nil {
		return fmt.Errorf("sandbox configuration: CgroupParent: %w", err)
	}
	cfg.UIDBase, cfg.UIDCount = cfg.uidRange()
	if cfg.UIDBase < 1 || cfg.UIDCount < 2 || cfg.UIDBase+cfg.UIDCount > 1<<32-2 {
		return fmt.Errorf("sandbox configuration: user IDs %d to %d are not a range of ordinary users", cfg.UIDBase, cfg.UIDBase+cfg.UIDCount-1)
	}
	users, groups, err := idMaps(cfg)
	if err != nil {
		return fmt.Errorf("sandbox configuration: %w", err)
	}
	cfg.WarmMax = max(cfg.WarmMax, cfg.Warm)
	if cfg.Warm < 0 || cfg.WarmMax >= cfg.UIDCount/2 {
		return fmt.Errorf("sandbox configuration: Warm is %d and WarmMax %d, want 0 to less than half of UIDCount", cfg.Warm, cfg.WarmMax)
	}
	if err := ValidAllowMissing(cfg.AllowMissing); err != nil {
		return fmt.Errorf("sandbox configuration: AllowMissing: %w", err)
	}
	host.uids, host.allow = [2]int{cfg.UIDBase, cfg.UIDCount}, cfg.AllowMissing
	if cfg.Devices {
		host.addDevicesController()
	}
	if err := ValidEtc(cfg.Etc); err != nil {
		return fmt.Errorf("sandbox configuration: Etc: %w", err)
	}
	cl := protocol.Class{Root: cfg.Root, Off: off}
	if err := cl.Validate(); err != nil {
		return err
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	*m = machine{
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
	}
	return nil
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
	retiring  sync.WaitGroup    // of dead launchers; joined with launching held, or by keepHold
	cleanup   *rawclone.Cleanup // nil where nothing can run

	stuck  atomic.Int32 // sandboxes whose processes cannot die yet; see disposeLater
	fences fences

	state    sync.Mutex        // leaf
	cannot   *ErrCannotIsolate // why nothing can run; nil when it can
	launcher *launcherClient
	closed   bool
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

func (m *machine) check() error {
	m.state.Lock()
	defer m.state.Unlock()
	if m.cannot != nil {
		return m.cannot
	}
	return nil
}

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
		m.retire(l)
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

// retire ends a launcher that answers no more, and what lives in it. It does not wait:
// as PID 1 a launcher is gone only after its last sandbox.
func (m *machine) retire(l *launcherClient) {
	m.launcherDied(l)
	m.retiring.Go(l.Close)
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
		m.retiring.Go(m.launcher.Close)
	}
	if stuck == 0 { // a launcher ends only after its last sandbox
		m.retiring.Wait()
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

// Check says whether sandboxes can be started; otherwise *ErrCannotIsolate.
func (r *Runtime) Check() error { return r.check() }

// Weaker lists the isolation layers that sandboxes here do without: those that the machine
// lacks and Config.AllowMissing names. It is empty where all are up, whatever
// is allowed.
func (r *Runtime) Weaker() []string { return slices.Clone(r.weaker) }

// CanPinOOMScore reports whether a task with Devices.WritableProc can be kept from lowering its
// oom_score_adj. That takes CAP_SYS_RESOURCE on the machine itself.
func (r *Runtime) CanPinOOMScore() bool {
	outermost := slices.Equal(r.host.ids, [][2]int{{0, math.MaxUint32}})
	return outermost && r.host.caps&(1<<unix.CAP_SYS_RESOURCE) != 0
}

// DeviceClaims returns the Devices.Claims of all the machine's sandboxes that still have a process,
// including those of other runtimes and of dead ones.
func (r *Runtime) DeviceClaims() ([]string, error) {
	if r.cgroups == nil {
		return nil, nil // nothing can run
	}
	return r.cgroups.Claims()
}

// LimitMemory bounds all sandboxes together. At the limit the kernel kills the largest
// process of any of them, and its result says that the machine ran out of memory.
func (r *Runtime) LimitMemory(bytes int64) error {
	if r.cgroups == nil {
		return nil // nothing can run
	}
	if err := r.cgroups.LimitMemory(bytes); err != nil {
		return fmt.Errorf("limit the memory of all sandboxes: %w", err)
	}
	return nil
}

// MemoryBytes returns the sum of Load.MemoryBytes over all sandboxes.
func (r *Runtime) MemoryBytes() int64 {
	if r.cgroups == nil {
		return 0
	}
	return r.cgroups.MemoryBytes()
}

// removeLater removes the cgroups of a stuck guest once its processes are gone.
func (m *machine) removeLater(id string, group *cgroup.Group) {
	m.log.Warn(stuckWarning, "sandbox", id)
	m.stuck.Add(1)
	go func() {
		for {
			select {
			case <-time.After(time.Second):
			case <-m.stopHold:
				return // the next start removes them
			}
			if pids, _ := group.PIDs(); len(pids) == 0 {
				_ = group.Remove() // likewise
				m.stuck.Add(-1)
				return
			}
		}
	}()
}

const stuckWarning = "a sandbox's processes were killed, but are stuck in a file system that does not respond"
