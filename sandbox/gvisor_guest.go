package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/lateoutput"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/stdio"
)

// Guest is a sandbox on gVisor. It is an Instance, an Agent and a Checkpointer, and is
// safe for concurrent use.
type Guest struct {
	runtime *GVisor
	spec    Spec
	user    User // the default one
	firstID int  // on the host, of its root
	started time.Time

	skipPIDs int // see pidsToSkip

	program   AgentProgram
	protocol  int        // boot may lower it
	keys      agent.Keys // boot replaces them
	dialAgent func(context.Context) (*net.TCPConn, error)

	// These are set by boot.
	keeper    keeper
	jail      jail
	kernel    *os.File // a pidfd
	kernelPID int
	status    *net.TCPConn // of agent.OpRun
	gauge     *gauge
	severed   []connection // by the restore

	early     bool     // see Booted
	secrets   *os.File // the mount that an early guest's start fills
	linked    bool     // the node has reached the agent
	restored  bool
	mountsTmp bool // see Spec.SeparateTmp; a memory image decides it
	scratch   *os.File
	streams   []*stdio.Stream

	busy   atomic.Bool     // the agent says that it is not alone
	quiet  atomic.Bool     // and that the others are idle
	alive  context.Context // ends when the guest is killed
	die    context.CancelFunc
	done   chan struct{} // closed when result is final
	result Result

	statusChanged chan struct{}             // capacity 1; busy or quiet may have changed
	refusedAt     atomic.Pointer[time.Time] // see MayCheckpoint
	memoryKills   atomic.Int64              // as the agent last reported
	reachedAny    atomic.Bool               // likewise, of any limit

	reached    agent.Reached // written by followStatus
	stuck      bool          // its killed processes wait for a grant, see mounts_hang.go
	endedAlone bool          // not with all guests of the node, as at the end of its lease

	mu    sync.Mutex
	group *cgroup.Group // nil before boot and after dispose
	fence *fence        // nil without a deadline
	why   EndReason     // of the first Kill or Stop

	boosted, throttled bool // see applyLimits
}

func newGuest(runtime *GVisor, spec Spec) *Guest {
	g := &Guest{runtime: runtime, spec: spec, protocol: agent.Version, started: time.Now(), done: make(chan struct{})}
	g.statusChanged = make(chan struct{}, 1)
	g.mountsTmp = spec.SeparateTmp
	g.dialAgent = g.jail.dialAgent
	g.user = *cmp.Or(spec.User, &User{})
	g.alive, g.die = context.WithCancel(context.Background())
	return g
}

// follow takes over a guest whose agent has its command.
func (g *Guest) follow(ctx context.Context, out Streams) {
	g.gauge = startGauge(g.group, nil)
	go g.watch(ctx, out)
}

// abandon ends a guest that did not start.
func (g *Guest) abandon() {
	g.Kill(EndLost)
	g.dispose()
}

// watch lives as long as the guest and makes its result.
func (g *Guest) watch(ctx context.Context, out Streams) {
	for _, s := range g.streams {
		go s.Run()
	}
	stopTimeLimits := enforceTimeLimits(ctx, g.spec.Limits, g.started, g.group.CPU, g.Kill)
	var reporting sync.WaitGroup
	reporting.Go(g.reportGrowth)
	exited := make(chan *agent.Exit, 1)
	go func() { exited <- g.followStatus() }()
	g.awaitKernel()
	wall := time.Since(g.started)
	g.mu.Lock()
	why := g.why
	g.mu.Unlock()
	g.endedAlone = g.keeper.lives()
	g.Kill(EndLost)
	stopTimeLimits()
	g.awaitEmpty()
	g.status.Close()
	reporting.Wait()

	g.gauge.stop()
	use := g.group.Usage()
	exit := <-exited
	g.result = g.judge(exit, why, use)
	if exit == nil && use.OOMKills > 0 && !use.HostOOM {
		g.markKilledWhole()
	}
	g.gauge.explainThrashing(&g.result, g.spec.Limits.MemoryBytes)
	g.result.Message = join(g.result.Message, stdio.Finish(g.streams))
	g.result.Message = join(g.result.Message, keepScratch(out.Files, g.scratch))
	g.result.NotEnforced = g.group.NotEnforced()
	g.result.Usage = g.gauge.usage(use, 0)
	g.result.Usage.Wall = wall
	g.dispose()
}

// followStatus reads the agent's reports, and ends the guest after the last.
func (g *Guest) followStatus() *agent.Exit {
	defer g.force()
	for {
		var reply agent.Reply
		if agent.ReadUpTo(g.status, agent.MaxReplyBytes, &reply) != nil {
			return nil
		}
		g.reached = reply.Reached
		if reply.Exit != nil {
			return reply.Exit
		}
		if reply.CommandExited {
			g.spec.Ending.ReportExit()
		}
		g.busy.Store(reply.Busy)
		g.quiet.Store(reply.Quiet)
		g.memoryKills.Store(reply.Reached.MemoryKills)
		g.reachedAny.Store(reply.Reached != agent.Reached{})
		select {
		case g.statusChanged <- struct{}{}:
		default:
		}
		linux.Sleep(g.alive, statusPause)
	}
}

// statusPause bounds the node's work for an agent that never stops reporting.
const statusPause = time.Millisecond

func (g *Guest) judge(exit *agent.Exit, why EndReason, use cgroup.Usage) Result {
	limit := g.spec.Limits.MemoryBytes
	res := Result{ExitCode: -1, Reason: EndLost, Signal: "SIGKILL"}
	switch {
	case exit != nil && exit.StartError != "":
		return Result{ExitCode: -1, Reason: cmp.Or(why, EndStartFailed), Message: printable(exit.StartError)}
	case exit != nil:
		res = ResultOf(unix.WaitStatus(exit.Status))
	}
	switch {
	case why == EndCPUTime:
		res.Reason = why
		res.Message = fmt.Sprintf("it used its %s of CPU time", g.spec.Limits.CPUTime)
	case why != "":
		res.Reason = why
	case exit == nil && use.HostOOM:
		res.Message = "the machine ran out of memory, not the task"
	case exit == nil && use.OOMKills > 0:
		res.Reason = EndOutOfMemory
		res.Message = fmt.Sprintf("the whole sandbox was killed at its memory limit of %d MiB", limit>>20)
	case exit == nil && g.endedAlone:
		res.Reason = EndSignal
		res.Message = "its agent or gVisor crashed, or was killed: root in the sandbox can cause that"
	case exit == nil:
		res.Message = "the sandbox vanished without a report"
	}
	if exit != nil {
		res.AddLateOutput(lateoutput.Outcome{Message: printable(exit.Warning), Failed: exit.Incomplete})
	}
	kills := g.reached.MemoryKills
	if exit != nil {
		kills = exit.MemoryKills
	}
	if kills > 0 {
		res.blame(EndOutOfMemory, fmt.Sprintf("%d of its processes were killed at the memory limit of %d MiB", kills, limit>>20))
	}
	res.blameScratch(g.spec.Scratch.exceededBy(g.scratch))
	res.MemoryKills = kills
	res.MemoryReached = kills > 0
	res.PIDsReached = g.reached.PIDs
	res.ShmFull = g.reached.Shm
	return res
}

// awaitEmpty kills until no process is left: one may have been starting during a kill.
func (g *Guest) awaitEmpty() {
	began := time.Now()
	for g.group != nil && !g.stuck {
		if pids, _ := g.group.PIDs(); len(pids) == 0 { // an error counts as none
			return
		}
		g.force()
		time.Sleep(time.Millisecond)
		g.stuck = len(g.spec.Mounts) > 0 && time.Since(began) > stuckAfter
	}
}

// dispose frees all that a killed guest holds.
func (g *Guest) dispose() {
	g.awaitEmpty()
	g.fence.remove()
	g.mu.Lock()
	group := g.group
	g.group = nil
	g.mu.Unlock()
	linux.CloseFiles([]*os.File{g.kernel, g.scratch, g.secrets, g.jail.mounts, g.jail.pids, g.jail.network})
	for _, s := range g.streams {
		s.Close()
	}
	close(g.done)
	if group != nil && g.stuck {
		g.runtime.machine.removeLater(g.spec.ID, group)
	} else if group != nil {
		if err := g.runtime.machine.cgroups.Release(group); err != nil {
			g.runtime.machine.log.Warn("a sandbox's cgroup was not removed", "sandbox", g.spec.ID, "error", err)
		}
	}
	g.runtime.release(g)
}

// Wait implements Instance.
func (g *Guest) Wait() Result {
	<-g.done
	return g.result
}

// Done implements Instance.
func (g *Guest) Done() <-chan struct{} { return g.done }

// Kill implements Instance.
func (g *Guest) Kill(reason EndReason) {
	g.noteReason(reason)
	g.force()
}

func (g *Guest) noteReason(reason EndReason) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.why == "" && g.alive.Err() == nil {
		g.why = reason
	}
}

func (g *Guest) force() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.die()
	if g.group != nil {
		g.group.KillAll()
		g.fence.removeLater()
		g.group.ReleaseCPU()
		g.group.ReleaseIO()
	}
}

// Stop implements Instance.
func (g *Guest) Stop(reason EndReason, grace time.Duration) {
	g.noteReason(reason)
	go func() {
		ctx, cancel := context.WithTimeout(g.alive, grace)
		defer cancel()
		_, _ = g.call(ctx, agent.Request{Op: agent.OpStop}) // the kill follows either way
		<-ctx.Done()
		g.force()
	}()
}

// Load implements Instance. All processes besides the agent count as one.
func (g *Guest) Load() (l Load) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.alive.Err() != nil {
		return l
	}
	l.Processes = 1
	if g.busy.Load() {
		l.Processes++
	}
	l.Quiet = g.quiet.Load()
	l.MemoryKills = g.memoryKills.Load()
	l.CPU, _ = g.group.CPU()
	l.ResidentBytes, l.KernelBytes = g.group.Memory()
	return l
}

// Freeze implements Instance, for a volume from OpenVolume.
func (g *Guest) Freeze(v *Volume, timeout time.Duration) (thaw func() error, err error) {
	launcher, err := duplicateConn(g.keeper.launcher.conn)
	if err != nil {
		return nil, err
	}
	defer launcher.Close()
	// gVisor cannot die while it waits for the volume, so a kill must end the freeze.
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	watched, life := os.NewFile(uintptr(pair[0]), "guest"), os.NewFile(uintptr(pair[1]), "guest")
	defer watched.Close()
	stop := context.AfterFunc(g.alive, func() { life.Close() })
	release, err := v.freeze(watched, launcher, timeout)
	if err != nil {
		stop()
		life.Close()
		return nil, err
	}
	return func() error {
		defer life.Close()
		defer stop()
		return release()
	}, nil
}

// Stopping is like Sandbox.Stopping.
func (g *Guest) Stopping() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.why != ""
}

// awaitKernel waits for a guest's kernel to exit, or to be stuck after a kill.
func (g *Guest) awaitKernel() {
	if len(g.spec.Mounts) > 0 {
		stop := context.AfterFunc(g.alive, func() { _ = g.kernel.SetReadDeadline(time.Now().Add(stuckAfter)) })
		defer stop()
	}
	g.stuck = errors.Is(linux.WaitGone(g.kernel), os.ErrDeadlineExceeded)
}
