package sandbox

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/fuseconn"
	"holdfast/sandbox/internal/lateoutput"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/stdio"
)

// Sandbox is one living or ended attempt. Its methods are safe for concurrent
// use. One goroutine (watch) owns the fields of the second group from arm on.
type Sandbox struct {
	rt            *Runtime
	id            string
	folders       []string // see Holdings
	granted       bool     // it has paths or devices of the host, which may hang
	devices       *Devices
	address       netip.Addr // of its eth0, if it is a member
	limits        Limits
	volume        *Volume // with its files, or nil
	scratchBounds *Scratch
	tolerant      bool // see Spec.TolerateLimits
	started       time.Time
	done          chan struct{} // closed when result is final
	gone          chan struct{} // closed when nothing at all is left, and the ID is free

	containers  bool
	grantedFUSE fuseconn.Set // with containers: the host's file systems among its mounts

	*initProcess
	warm    bool // the init came from the pool
	noWarm  bool // one from the pool failed
	streams []*stdio.Stream
	late    lateoutput.Watcher
	ending  Ending
	files   io.WriteCloser // see Streams
	result  Result
	gauge   *gauge

	refusals cgroup.RefusalWatch

	reused  bool         // the init came from Spec.Parked
	aside   *Parked      // the init, until Park has checked it; nil if it cannot be used again
	used    cgroup.Usage // for Park, as is the next
	leftIPC bool

	stopTimeLimits func()

	taskRead atomic.Bool  // see requestExec
	discards atomic.Int32 // running calls of discard
	execs    atomic.Int64 // calls of Exec so far

	steeredPorts sync.Map    // every loopback port that a gateway has ever taken; see Dial
	peerRouted   atomic.Bool // see DialAsPeer
	restartable  sync.Map    // the supervisors of commands with Restartable, by their IDs inside the sandbox

	changing sync.RWMutex // see BeginChange; taken before mu

	mu       sync.Mutex
	armed    bool      // open is over, the init's descriptors may be used
	released bool      // they may not any more: its cgroups may be another's
	touched  bool      // the node has reached into it, or signalled it
	why      EndReason // of the first Kill or Stop
	ended    bool      // the init reported the command's end
	stopped  *time.Timer
	pgid     int // the process group that Stop signalled, by its number on the host
	idle     bool
	leader   int // see Process.lead: its ID inside the sandbox, or 0

	killMessage string // see killForSharedMemory

	endBounded   bool  // see boundEnd
	awaitsLate   bool  // it has ended, but what its command has left may still change the result
	claimedKills int64 // memory kills that were certainly those of a command of Exec

	tmpFull, shmFull bool   // see noteFull; final once ended is set
	procRoot         string // the init's root in /proc, once noteFull has looked
}

func newSandbox(r *Runtime, spec Spec) *Sandbox {
	s := &Sandbox{rt: r, id: spec.ID, idle: spec.Idle, limits: spec.Limits, ending: spec.Ending, started: time.Now(), done: make(chan struct{}), gone: make(chan struct{})}
	// A warm init already has its stdin, its user, its /dev and its Landlock rules.
	s.noWarm = spec.Volume != nil || spec.StdinFile != nil || spec.Overlay != nil || spec.User != nil || spec.Devices != nil || spec.Account != nil
	if spec.Member != nil { // and its host name
		s.noWarm = true
		s.address = spec.Member.address()
	}
	s.granted = len(spec.Mounts) > 0 && !spec.proof() || spec.Devices != nil || spec.Containers || len(spec.UsableOffers()) > 0
	s.containers = spec.Containers
	s.devices = spec.Devices
	s.tolerant = spec.TolerateLimits
	s.scratchBounds = spec.Scratch
	s.volume = spec.Volume
	if spec.Overlay != nil {
		s.volume = spec.Overlay.Volume
	}
	for _, m := range spec.Mounts {
		if m.Writable {
			s.folders = append(s.folders, m.Source)
		}
	}
	return s
}

// open gets an init, warm if there is one that suits, and hands the task over.
func (s *Sandbox) open(ctx context.Context, spec Spec, out Streams, task []byte) error {
	if err := s.openInit(ctx, spec); err != nil {
		return err
	}
	if err := s.connect(spec); err != nil {
		return err
	}
	if err := stdio.FillStdin(s.stdin, spec.Stdin); err != nil {
		return err
	}
	if err := s.noteGrantedFUSE(); err != nil {
		return err
	}
	s.refreshEtc()
	var err error
	if s.fence, err = spec.Deadline.enforce(s.l, s.group, s.pidfd, func() { s.force(nil) }); err != nil {
		return err
	}
	if spec.beforeTask != nil {
		if err := spec.beforeTask(linux.PIDOf(s.command)); err != nil {
			return err
		}
	}
	s.beginSeries(spec)
	if err := s.sendTask(task, nil); err != nil {
		return fmt.Errorf("hand over the task: %w", err)
	}
	s.streams, s.files = s.carry(out), out.Files
	return nil
}

func (s *Sandbox) openInit(ctx context.Context, spec Spec) error {
	// The proof of a node at rest leaves the pool alone.
	if !s.noWarm && !spec.proof() {
		if p := s.rt.warm(); p != nil {
			s.initProcess = p.take(spec)
		}
	}
	if s.warm = s.initProcess != nil; !s.warm {
		var err error
		name := fmt.Sprintf("%s_c%d", spec.ID, s.rt.colds.Add(1)) // the ID may come again, while another attempt has the group
		if s.initProcess, err = s.rt.newInit(ctx, name, spec); err == nil {
			s.owner = spec.Owner
		}
		return err
	}
	s.owner = spec.Owner
	return s.fit(ctx, spec)
}

// undo takes back a failed open; another may follow.
func (s *Sandbox) undo() {
	if s.initProcess != nil {
		s.dispose()
	}
	s.initProcess, s.streams = nil, nil
}

// refreshEtc comes before each command. Most commands work with the old files, so a failure stops none.
func (s *Sandbox) refreshEtc() {
	if err := s.l.etc.Refresh(); err != nil {
		s.rt.log.Warn("sandboxes have an incomplete or outdated copy of the host's /etc", "error", err)
	}
}

// Stopping reports whether the sandbox has been told to end. Its processes may exit before Done is closed.
func (s *Sandbox) Stopping() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.why != ""
}

// MountWarning names the file systems below its mounts that a sandbox with an account lacks,
// or is "". The sandbox's own Result has it too, but not that of a further command.
func (s *Sandbox) MountWarning() string { return s.mountWarning }
