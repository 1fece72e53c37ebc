package sandboxes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"holdfast/fsm"
	"holdfast/node/internal/framework/audit"
	"holdfast/node/internal/framework/selfcheck"
	"holdfast/node/internal/lib/devices"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/parts/config"
	"holdfast/node/internal/parts/datadir"
	"holdfast/node/internal/work/reuse"
	"holdfast/sandbox"
)

// proofPatience bounds a probe that starts sandboxes, on a busy host too.
const proofPatience = 2 * time.Minute

// Config is what a node gives its Sandboxes.
type Config struct {
	Node  string        // its ID
	Offer func() *Offer // the current one; the keys that cannot be reloaded are the same in all
	// Client is where the supervisor of Slurm jobs may be.
	Client sandbox.ClientProgram
	// StorageProbes run beside those of the sandboxes. Stalled returns an error while
	// the node's disk is stalled, and the cluster does not wait for it.
	StorageProbes []selfcheck.Probe
	Stalled       func() error

	Audit    *audit.Log
	Log      hclog.Logger
	Metrics  prometheus.Registerer
	Outcomes *outcome.Tracker
	Now      func() time.Time
}

// Sandboxes is a host that has been prepared to run tasks.
type Sandboxes struct {
	Runtime *sandbox.Runtime
	GVisor  *sandbox.GVisor
	Checks  *selfcheck.Checker
	Devices *devices.Pool // nil without sandbox.devices
	Weaker  []string      // isolation features that it does without, as configured

	cfg       Config
	hostUsers []sandbox.User // that the sandboxes can act as
	userIDs   sandbox.IDRange
	probes    probes
	parked    reuse.Store
	proved    chan struct{}
	isolates  atomic.Bool
}

// Open prepares this host to run tasks. A host that cannot isolate runs none, and says why; what
// it may lack nevertheless, the configuration names one by one. Call Close also after an error.
func Open(cfg Config) (*Sandboxes, error) {
	// The node makes many directories that tasks see. Its private files have their own modes.
	syscall.Umask(0o022)
	s := &Sandboxes{cfg: cfg, proved: make(chan struct{})}
	settings, err := datadir.Dir(s.config().Data).BesidePredecessor(s.settings())
	if err != nil {
		return s, err
	}
	s.hostUsers, s.userIDs = settings.HostUsers, settings.UserIDs()
	rt, err := sandbox.New(settings)
	if err != nil {
		return s, fmt.Errorf("prepare sandboxes: %w", err)
	}
	cfg.Metrics.MustRegister(sandboxMetrics(rt)...)
	if removed, err := rt.RemoveStale(); err != nil {
		cfg.Log.Warn("remains of an earlier run could not be removed", "error", err)
	} else if removed > 0 {
		cfg.Log.Info("removed what an earlier run left", "attempts", removed)
	}
	s.Runtime = rt
	s.GVisor = sandbox.NewGVisor(rt, s.config().Sandbox.GVisor)
	s.Weaker = rt.Weaker()
	s.tellWeaker()
	s.probes.s = s
	s.Checks = selfcheck.New(cfg.Outcomes, cfg.Log, slices.Concat(cfg.StorageProbes, s.Probes())...)
	// The remains of an earlier run have given up their devices by now.
	s.Devices, err = devices.NewPool(s.config().Sandbox.DeviceConfig(), devices.Node{
		Claims: rt.DeviceClaims, CanPinOOMScore: rt.CanPinOOMScore(),
		Changed: s.Checks.Changed, Outcomes: cfg.Outcomes, Log: cfg.Log, Now: cfg.Now,
	})
	if err != nil {
		return s, fmt.Errorf("sandbox.devices: %w", err)
	}
	return s, nil
}

// Without stands in for Open where another executor runs the attempts, in tests and measurements.
// It has no runtime and no probes, and needs no Run.
func Without(cfg Config, isolates bool) *Sandboxes {
	// The node makes many directories that tasks see. Its private files have their own modes.
	syscall.Umask(0o022)
	s := &Sandboxes{cfg: cfg, proved: make(chan struct{})}
	s.isolates.Store(isolates)
	close(s.proved)
	return s
}

// Run watches the devices and, once begin is closed, probes the host. It returns when ctx ends.
func (s *Sandboxes) Run(ctx context.Context, begin <-chan struct{}) {
	var pool sync.WaitGroup
	defer pool.Wait()
	pool.Go(func() { s.Devices.Run(ctx) })
	select {
	case <-begin:
		s.Checks.Run(ctx, func() { close(s.proved) })
	case <-ctx.Done():
		close(s.proved)
	}
}

// Close removes the sandboxes. Run must have returned.
func (s *Sandboxes) Close() error {
	if s.Runtime == nil {
		return nil
	}
	s.parked.Close()
	s.GVisor.Close()
	return s.Runtime.Close()
}

// Proved is closed once every probe has had a turn, or Run has ended.
func (s *Sandboxes) Proved() <-chan struct{} { return s.proved }

// Isolates reports whether the isolation test has passed.
func (s *Sandboxes) Isolates() bool { return s.isolates.Load() }

// UserIDs are those under which the sandboxes run.
func (s *Sandboxes) UserIDs() sandbox.IDRange { return s.userIDs }

func (s *Sandboxes) config() *config.Config { return &s.cfg.Offer().Config }

func (s *Sandboxes) settings() sandbox.Config {
	c, host, warm := s.config().Sandbox, s.cfg.Offer().Host, s.WarmMax()
	accountUIDs, accountGIDs := host.AccountIDs()
	return c.WithUIDs(sandbox.Config{
		CgroupParent: cmp.Or(s.config().Cgroup, s.cfg.Node[:12]), // several nodes may share a host
		Warm:         min(1, warm), WarmMax: warm, Root: c.Root, Etc: c.Etc, AllowMissing: c.AllowMissing,
		HostUsers: host.Users(), AccountUIDs: accountUIDs, AccountGIDs: accountGIDs,
		Devices: len(c.Devices) > 0 || c.AccountContainers, Client: s.cfg.Client, Logger: s.cfg.Log.Named("sandbox"),
	})
}

// tellWeaker records what this node's sandboxes do without: that is an event
// for whoever answers for the cluster, and not only for who reads the log.
func (s *Sandboxes) tellWeaker() {
	for _, wall := range s.Weaker {
		s.cfg.Log.Warn("this host lacks an isolation feature, and the configuration allows it: tasks here run with weaker isolation", "missing", wall)
		s.cfg.Audit.Note("node:"+s.cfg.Node, "", "sandbox.weaker", wall, "allowed by sandbox.allow_missing")
	}
}

// CannotIsolate says why this node can run no tasks now, or is nil if it can.
func (s *Sandboxes) CannotIsolate() *sandbox.ErrCannotIsolate {
	if err := cmp.Or(s.cfg.Stalled(), s.Checks.Err(selfcheck.Disk)); err != nil {
		return &sandbox.ErrCannotIsolate{Ability: fsm.AbilityDataDirectory, Reason: err.Error(), Remedy: "check the disk and its mount"}
	}
	failure := s.Checks.Err(selfcheck.Sandboxes)
	if failure == nil && s.isolates.Load() {
		return nil
	}
	var cannot *sandbox.ErrCannotIsolate
	if s.Runtime != nil && errors.As(s.Runtime.Check(), &cannot) {
		return cannot
	}
	if failure != nil {
		return &sandbox.ErrCannotIsolate{Ability: "trial", Reason: failure.Error(), Remedy: "the node keeps trying; see its log"}
	}
	return &sandbox.ErrCannotIsolate{Ability: "proof", Reason: "the isolation test did not finish", Remedy: "see the node's log"}
}

// DoesWithout reports whether the node is configured to take no tasks, and could run
// none, like a server in an unprivileged container. That is no fault.
func (s *Sandboxes) DoesWithout() bool {
	takesNoTasks := s.config().CPUMillis < 0 || s.config().MemoryBytes < 0
	return takesNoTasks && s.Runtime != nil && s.Runtime.Check() != nil
}

// Abilities are what this host's sandboxes can do.
func (s *Sandboxes) Abilities() []sandbox.Ability {
	if s.Runtime == nil { // another executor runs whatever it gets
		return []sandbox.Ability{
			{Name: sandbox.AbilityDisk, Need: sandbox.NeedOptional, Available: true, Enforced: true},
			{Name: sandbox.AbilityServices, Need: sandbox.NeedOptional, Available: true, Enforced: true},
			{Name: sandbox.AbilityGang, Need: sandbox.NeedOptional, Available: true, Enforced: true},
		}
	}
	return sandbox.WithGVisor(s.Runtime.Abilities(), s.GVisor.Ability())
}

// Recheck repeats the isolation test, for the security grade.
func (s *Sandboxes) Recheck(ctx context.Context) (sandbox.Proof, error) {
	select {
	case <-s.proved:
	case <-ctx.Done():
		return sandbox.Proof{}, ctx.Err()
	}
	if !s.isolates.Load() || s.Runtime == nil {
		return sandbox.Proof{}, nil
	}
	return s.Runtime.Recheck(ctx)
}

// MemoryBytes returns what all sandboxes hold now, without the page cache.
func (s *Sandboxes) MemoryBytes() int64 {
	if s.Runtime == nil {
		return 0
	}
	return s.Runtime.MemoryBytes()
}

// FixedAtStart names the values of reloadable keys for which the sandboxes would have had to be prepared.
func (s *Sandboxes) FixedAtStart(next *Offer) (fixed []string) {
	if s.Devices == nil && len(next.Config.Sandbox.Devices) > 0 {
		fixed = append(fixed, "sandbox.devices (the node's first device)")
	}
	for _, user := range next.Host.Users() {
		if !slices.Contains(s.hostUsers, user) {
			return append(fixed, "sandbox.paths (a new user= or group=)")
		}
	}
	return fixed
}

// LimitMemory bounds all sandboxes together by an offer, and returns the limit.
func (s *Sandboxes) LimitMemory(o *Offer) (limitBytes int64) {
	if s.Runtime == nil {
		return 0
	}
	_, host, _ := ownLimits() // a guess will do
	limitBytes = sandboxLimit(o.Capacity.MemoryBytes, lessReserve(host, o.Config.ReservedMemoryBytes))
	if err := s.Runtime.LimitMemory(limitBytes); err != nil {
		s.cfg.Log.Warn("only the node's own checks bound the memory of all workspaces together", "error", err)
	}
	return limitBytes
}
