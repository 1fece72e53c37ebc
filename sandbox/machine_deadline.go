package sandbox

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// Deadline is the moment until which a sandbox may run. The launcher enforces it, so it
// holds even while this process is stopped. It is safe for concurrent use.
type Deadline struct {
	machine  *machine
	suspends bool
	until    atomic.Int64 // ns of CLOCK_BOOTTIME
	enforced atomic.Bool  // it has had a sandbox
	lowered  atomic.Bool  // since the last Confirm
}

// NewDeadline returns a deadline for Spec.Deadline, which has passed until it is Set. A sandbox
// that reaches it is killed. With suspend it is frozen instead, if this machine has a freezer.
func (r *Runtime) NewDeadline(suspend bool) *Deadline {
	return &Deadline{machine: &r.machine, suspends: suspend && r.cgroups != nil && r.cgroups.CanFreeze()}
}

// Suspends reports whether a sandbox is frozen at the deadline, and not killed.
func (d *Deadline) Suspends() bool { return d.suspends }

// Set moves the deadline, in nanoseconds of CLOCK_BOOTTIME. A frozen sandbox goes on if that
// is in the future. Set never blocks, and takes effect a moment later.
func (d *Deadline) Set(until int64) {
	before := d.until.Swap(until)
	if until < before {
		d.lowered.Store(true)
	}
	if d.enforced.Load() {
		d.machine.announceHold()
	}
}

// Confirm returns once a running sandbox's deadline is no later than Set has said.
func (d *Deadline) Confirm() error {
	if !d.lowered.Swap(false) {
		return nil
	}
	return d.machine.fences.renew()
}

// fence is a sandbox whose deadline a launcher enforces.
type fence struct {
	id       uint64
	launcher *launcherClient
	removed  sync.Once

	// These change only under fences.sending.
	deadline *Deadline
	kill     func()
	sent     int64 // what the launcher has
}

// fences are those of one Runtime.
type fences struct {
	lastID  atomic.Uint64
	sending sync.Mutex // orders the requests that move deadlines; taken before mu

	mu  sync.Mutex
	all map[uint64]*fence
}

// maxFencesPerRequest keeps a request below protocol.MaxControlMessage.
const maxFencesPerRequest = 4096

// enforce hands a group's deadline to a launcher, before any of the task's code runs. init
// is the pidfd of a native sandbox, or nil. A nil Deadline gives a nil fence.
func (d *Deadline) enforce(l *launcherClient, group *cgroup.Group, init *os.File, kill func()) (*fence, error) {
	if d == nil {
		return nil, nil
	}
	d.enforced.Store(true)
	set := &d.machine.fences
	f := &fence{id: set.lastID.Add(1), deadline: d, launcher: l, kill: kill, sent: d.until.Load()}
	req := &protocol.FenceRequest{Fence: f.id, Until: f.sent}
	var fds []int
	switch {
	case d.suspends:
		freezer := group.Suspension()
		file, err := os.OpenFile(freezer.File, os.O_WRONLY, 0)
		if err != nil {
			return nil, fmt.Errorf("open the sandbox's freezer: %w", err)
		}
		defer file.Close()
		req.Freeze, req.Thaw = freezer.Freeze, freezer.Thaw
		fds = []int{int(file.Fd())}
	case init != nil:
		members, err := group.OpenMembers()
		if err != nil {
			return nil, fmt.Errorf("open the sandbox's cgroup: %w", err)
		}
		defer members.Close()
		fds = []int{int(init.Fd()), int(members.Fd())}
	}
	if _, _, err := l.call(protocol.Request{Fence: req}, fds); err != nil {
		return nil, fmt.Errorf("set the sandbox's deadline: %w", err)
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.all == nil {
		set.all = map[uint64]*fence{}
	}
	set.all[f.id] = f
	if d.until.Load() != req.Until {
		d.machine.announceHold()
	}
	return f, nil
}

// passTo gives the fence of a parked sandbox to its next attempt, whose deadline is then in force. It reports
// false if the fence is of another kind, or may have stopped the sandbox. Both f and d may be nil.
func (f *fence) passTo(d *Deadline, kill func()) bool {
	if f == nil || d == nil {
		return f == nil && d == nil
	}
	set := &d.machine.fences
	set.sending.Lock()
	defer set.sending.Unlock()
	if d.machine != f.deadline.machine || d.suspends != f.deadline.suspends {
		return false
	}
	d.enforced.Store(true)
	earlier := f.sent
	f.deadline, f.kill, f.sent = d, kill, d.until.Load()
	if f.sent != earlier {
		move := &protocol.MoveRequest{Moves: []protocol.FenceMove{{Fence: f.id, Until: f.sent}}}
		if _, _, err := f.launcher.call(protocol.Request{Move: move}, nil); err != nil {
			return false
		}
	}
	return earlier > linux.BootNanos()
}

// remove has the launcher thaw and forget a sandbox that has been sent SIGKILL. On cgroup v1,
// a freeze that came between that signal and the sandbox's death would otherwise last for good.
func (f *fence) remove() {
	if f == nil {
		return
	}
	f.removed.Do(func() {
		set := &f.deadline.machine.fences
		set.mu.Lock()
		delete(set.all, f.id)
		set.mu.Unlock()
		_, _, err := f.launcher.call(protocol.Request{Unfence: &protocol.UnfenceRequest{Fence: f.id}}, nil)
		if err != nil {
			_ = f.launcher.proc.Kill() // if it only hangs, it must not freeze the cgroup's next sandbox
		}
	})
}

// removeLater is remove for a caller that must not block.
func (f *fence) removeLater() {
	if f != nil {
		go f.remove()
	}
}

// renew tells the launchers the deadlines that have moved. It kills the sandboxes of one that
// has died: on cgroup v1, the frozen ones cannot die with it.
func (set *fences) renew() error {
	set.sending.Lock()
	defer set.sending.Unlock()
	set.mu.Lock()
	all := slices.Collect(maps.Values(set.all))
	set.mu.Unlock()

	moved := map[*launcherClient][]protocol.FenceMove{}
	for _, f := range all {
		if until := f.deadline.until.Load(); until != f.sent {
			f.sent = until
			moved[f.launcher] = append(moved[f.launcher], protocol.FenceMove{Fence: f.id, Until: until})
		}
	}
	var failed error
	for l, moves := range moved {
		for part := range slices.Chunk(moves, maxFencesPerRequest) {
			_, _, err := l.call(protocol.Request{Move: &protocol.MoveRequest{Moves: part}}, nil)
			failed = errors.Join(failed, err)
		}
	}
	for _, f := range all {
		if !f.launcher.alive() {
			f.kill()
		}
	}
	return failed
}
