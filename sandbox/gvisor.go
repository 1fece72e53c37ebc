package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/loopfs"
)

// AbilityGVisor is the ability of a machine that has started a sandbox on gVisor.
const AbilityGVisor = "gvisor"

// GVisorVersion is the only one that is accepted: flags and memory images change between versions.
const GVisorVersion = "v0.0.0-20261203234649-79e94b173005"

// RemedyGVisor says how to install gVisor.
const RemedyGVisor = "unpack the release's holdfast-gvisor archive into /usr/local/lib/holdfast, or build it with 'make gvisor'; then restart the node"

const (
	// guestIDs is the number of users and groups for which each guest has its own range of the host's.
	guestIDs = 1 << 16
	// The ranges lie between those of systemd and the default ones of Config.UIDBase.
	firstGuestID = 0x7000_0000
	guestRanges  = (defaultUIDStart - firstGuestID) / guestIDs

	// MinGuestMemoryBytes leaves the command something beside the agent.
	MinGuestMemoryBytes = 64 << 20
)

var (
	errNoGVisor      = errors.New("gVisor is not installed")
	errTooManyGuests = fmt.Errorf("the node runs %d sandboxes on gVisor, the most at one time", guestRanges-1)
	errNoAgent       = errors.New("this program cannot be a sandbox's agent")
)

// GVisor starts sandboxes that have a kernel of their own. It shares a Runtime's cgroups
// and its launcher's life, so they end with the node and at the deadline of Extend.
// It is safe for concurrent use.
type GVisor struct {
	machine *machine
	dir     string       // has runsc; "" if none was found
	program AgentProgram // set by Try
	worked  atomic.Bool  // a trial has succeeded, and program no longer changes
	started atomic.Uint64
	running sync.WaitGroup

	keeping sync.Mutex // guards keeper
	keeper  keeper

	mu     sync.Mutex
	trial  error // of the last Try
	ranges slots
	pids   layout.Spread
	living map[*Guest]bool
	closed bool
}

// NewGVisor uses the gVisor in dir or, if that is empty, the one that is installed beside
// this program. Nothing starts before Try has succeeded.
func NewGVisor(rt *Runtime, dir string) *GVisor {
	if dir == "" {
		dir = installedGVisor()
	}
	g := &GVisor{machine: &rt.machine, dir: dir, trial: errors.New("not tried"), ranges: newSlots(guestRanges), pids: layout.NewSpread(), living: map[*Guest]bool{}}
	g.ranges.next = rt.uidBase / defaultUIDCount % guestRanges // the nodes of one machine start apart
	if dir == "" {
		g.trial = errNoGVisor
	}
	return g
}

// installedGVisor returns the first of the usual directories that has runsc, or "".
func installedGVisor() string {
	program, _ := os.Executable() // without it, only the fixed directory is found
	beside := filepath.Dir(program)
	for _, dir := range []string{beside + "/gvisor", filepath.Dir(beside) + "/lib/holdfast/gvisor", "/usr/local/lib/holdfast/gvisor"} {
		if _, err := os.Stat(dir + "/runsc"); err == nil {
			return dir
		}
	}
	return ""
}

// Try starts a sandbox on a tiny volume in dir, where it keeps a file until Close. From
// then on Ability says how that went. It may be called again, but not concurrently.
func (g *GVisor) Try(ctx context.Context, dir string) Ability {
	if g.dir == "" {
		return g.Ability()
	}
	err := g.try(ctx, dir)
	switch {
	case err == nil:
		g.worked.Store(true)
	case !g.worked.Load():
		_ = os.Remove(g.program.Path) // there may be none
	case errors.Is(ctx.Err(), context.Canceled), errors.Is(err, syscall.ENOSPC), errors.Is(err, errTooManyGuests):
		return g.Ability() // that says nothing about gVisor
	}
	g.mu.Lock()
	g.trial = err
	g.mu.Unlock()
	return g.Ability()
}

func (g *GVisor) try(ctx context.Context, dir string) error {
	if !agent.Included.Load() { // the guest would run the program's own main, and never answer
		return errNoAgent
	}
	if err := g.checkVersion(ctx); err != nil {
		return err
	}
	if cannot := g.machine.host.cannotMap(firstGuestID, guestRanges*guestIDs); cannot != nil {
		return errors.New(cannot.Reason)
	}
	if err := g.provideProgram(dir + "/gvisor-agent"); err != nil {
		return err
	}
	volume, err := NewDiskVolume(ctx, "", dir, loopfs.TrialBytes)
	if err != nil {
		return err
	}
	defer volume.Close()
	empty, err := os.MkdirTemp(dir, trialPattern)
	if err != nil {
		return err
	}
	defer os.Remove(empty)
	spec := Spec{ID: "gvisor-trial", Command: []string{"idle"}, Idle: true, RootFS: empty, Writable: true, Overlay: &Overlay{Volume: volume}}
	guest, err := g.start(ctx, spec, Streams{}, "", g.program)
	if err != nil {
		return err
	}
	defer guest.Wait()
	defer guest.Kill(EndCancelled)
	_, err = guest.ReadFile(ctx, "/sys/devices/system/cpu/online", 64)
	return err
}

func (g *GVisor) checkVersion(ctx context.Context) error {
	text, err := exec.CommandContext(ctx, g.dir+"/runsc", "--version").Output()
	if err != nil {
		return err
	}
	if first, _, _ := strings.Cut(string(text), "\n"); first != "runsc version "+GVisorVersion {
		return fmt.Errorf("%s has %.100q, but this holdfast needs %s", g.dir, first, GVisorVersion)
	}
	return nil
}

// Ability says whether sandboxes can be started. A gVisor that is not installed is no fault.
func (g *GVisor) Ability() Ability {
	g.mu.Lock()
	defer g.mu.Unlock()
	var r rows
	switch g.trial {
	case nil:
		return *r.add(NeedOptional, AbilityGVisor, true, "started a sandbox with "+g.dir, "")
	case errNoGVisor:
		return *r.add(NeedNote, AbilityGVisor, false, "not installed; only --runtime gvisor needs it", RemedyGVisor)
	case errNoAgent:
		return *r.add(NeedNote, AbilityGVisor, false, g.trial.Error(), "call node.RunIfAgent first in main")
	}
	remedy := RemedyGVisor
	if g.worked.Load() {
		remedy = "it has worked here before, and the node tries it again by itself; check whether the machine is overloaded"
	}
	return *r.add(NeedOptional, AbilityGVisor, false, g.trial.Error(), remedy)
}

// WithGVisor adds its ability to those of Runtime.Abilities, whose last one stays the last.
func WithGVisor(abilities []Ability, gvisor Ability) []Ability {
	return slices.Insert(abilities, len(abilities)-1, gvisor)
}

// Start is Runtime.Start for a spec with a Writable root on disk. The layers keep their
// owners, and Spec.User is only the default user.
func (g *GVisor) Start(ctx context.Context, spec Spec, out Streams) (*Guest, error) {
	return g.Restore(ctx, spec, out, "")
}

// Restore is Start with the memory that Checkpoint wrote into a directory, which is not
// needed afterwards. The files must be exactly those of that moment: nothing checks it.
func (g *GVisor) Restore(ctx context.Context, spec Spec, out Streams, memory string) (*Guest, error) {
	return g.RestoreWithAgent(ctx, spec, out, memory, g.Program())
}

// RestoreWithAgent is Restore for memory that needs the agent of any release: see ImageProgram.
// The caller vouches for the program's digest, and keeps its file until the guest is Done.
func (g *GVisor) RestoreWithAgent(ctx context.Context, spec Spec, out Streams, memory string, program AgentProgram) (*Guest, error) {
	if err := g.require(); err != nil {
		return nil, err
	}
	if memory == "" && program != g.program {
		return nil, errors.New("only a restore can use another agent")
	}
	return g.start(ctx, spec, out, memory, program)
}

// require is Ability as an error.
func (g *GVisor) require() error {
	if a := g.Ability(); !a.Available {
		return &ErrCannotIsolate{Ability: a.Name, Reason: a.Detail, Remedy: a.Remedy}
	}
	return nil
}

func (g *GVisor) start(ctx context.Context, spec Spec, out Streams, memory string, program AgentProgram) (*Guest, error) {
	guest, err := g.newAdmitted(spec, program)
	if err != nil {
		return nil, err
	}
	if err := guest.boot(ctx, out, memory); err != nil {
		guest.abandon()
		return nil, err
	}
	guest.follow(ctx, out)
	return guest, nil
}

// newAdmitted returns a guest that has yet to boot. The caller must follow or abandon it.
func (g *GVisor) newAdmitted(spec Spec, program AgentProgram) (*Guest, error) {
	spec, err := spec.normalize()
	if err == nil {
		err = spec.ValidateForGVisor()
	}
	if err != nil {
		return nil, err
	}
	if !spec.Writable || spec.NodePrograms || !spec.Overlay.Volume.onDisk {
		return nil, invalid("Writable", "gVisor needs a writable image on disk")
	}
	guest := newGuest(g, spec)
	guest.program = program
	if err := g.admit(guest); err != nil {
		return nil, err
	}
	return guest, nil
}

// ValidateForGVisor reports the first grant or limit that gVisor cannot provide, as *ErrInvalidSpec.
func (s Spec) ValidateForGVisor() error {
	if s.Account != nil {
		return invalid("Account", "needs the native runtime")
	}
	if s.Member != nil {
		return invalid("Member", "needs the native runtime")
	}
	for _, secret := range s.Secrets {
		if secret.Listen != nil {
			return invalid("Secrets", "a socket needs the native runtime")
		}
	}
	for i, m := range s.Mounts {
		if m.HostUser != (User{}) {
			return invalid(fmt.Sprintf("Mounts[%d].Source", i), "is offered under an account of the host, which gVisor cannot use")
		}
		if m.Writable { // its root could leave setuid programs on the host
			return invalid(fmt.Sprintf("Mounts[%d].Source", i), "must be read-only on gVisor: use outputs for results")
		}
	}
	switch {
	case s.Network == NetworkNone:
		return invalid("Network", "must be loopback on gVisor, which reaches nothing outside either")
	case s.Limits.MemoryBytes != 0 && s.Limits.MemoryBytes < MinGuestMemoryBytes:
		return invalid("Limits.MemoryBytes", "must be at least %d MiB on gVisor", MinGuestMemoryBytes>>20)
	case s.User != nil && max(s.User.UID, s.User.GID) > MaxGuestID():
		return invalid("User", "must have IDs up to %d on gVisor", MaxGuestID())
	}
	return s.validDocker()
}

// admit gives a guest its range of user IDs, and the start of its process IDs.
func (g *GVisor) admit(guest *Guest) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return ErrClosed
	}
	slot, ok := g.ranges.take()
	if !ok {
		return errTooManyGuests
	}
	guest.firstID = firstGuestID + slot*guestIDs
	guest.skipPIDs = g.pidsToSkip()
	g.living[guest] = true
	g.running.Add(1)
	return nil
}

func (g *GVisor) release(guest *Guest) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ranges.give((guest.firstID - firstGuestID) / guestIDs)
	delete(g.living, guest)
	g.running.Done()
}

// Close kills every sandbox with EndShutdown and waits. Call it before Runtime.Close.
func (g *GVisor) Close() {
	g.mu.Lock()
	g.closed = true
	for guest := range g.living {
		guest.Kill(EndShutdown)
	}
	g.mu.Unlock()
	g.running.Wait()
	g.keeping.Lock()
	defer g.keeping.Unlock()
	g.endKeeper()
	if g.machine.stuck.Load() == 0 { // the keeper ends only after its last guest
		g.running.Wait()
	}
	_ = os.Remove(g.program.Path) // there may be none
}
