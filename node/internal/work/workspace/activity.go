package workspace

import (
	"context"
	"math"
	"time"

	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/workspace/pressure"
	"holdfast/sandbox"
)

// This file measures what a running workspace does.

// busyShare is the share of one CPU from which background processes keep a workspace
// from being idle. A server that waits for requests stays below it.
const busyShare = 0.02

// cpuWindow is about how long the average of a workspace's CPU use remembers.
const cpuWindow = 10 * time.Second

// activity is what the node has seen a workspace do.
type activity struct {
	writers      int       // sessions that may change files
	used         bool      // there has been such a session
	usedAt       time.Time // the idle timeout counts from here
	changedAt    time.Time // when it was last seen to do what may change files
	leftAt       time.Time // the end of its last session, or its start
	awake        bool      // it may have processes besides its own
	ownProcesses int
	load         sandbox.Load
	observedAt   time.Time // of load
	grewAt       time.Time // when its memory last did
	processesAt  time.Time // when it last had processes besides its own
	cpuMillis    float64   // a moving average

	usesScratch, unreadResults bool // see hasLeftovers
}

// lateReporter is a sandbox that may report a process after the session that started it has ended.
type lateReporter interface {
	Busy() bool
	AskBusy(context.Context) bool
}

var _ lateReporter = (*sandbox.Guest)(nil)

// filesOnlyReporter is a sandbox whose agent alone can tell that it has neither processes nor data in /dev/shm.
type filesOnlyReporter interface{ HoldsOnlyFiles(context.Context) bool }

var _ filesOnlyReporter = (*sandbox.Guest)(nil)

// deviceUser is a sandbox that can have devices of the host.
type deviceUser interface{ HasDeviceOpen() bool }

var _ deviceUser = (*sandbox.Sandbox)(nil)

// worksOnDevice reports whether a workspace that nears its idle timeout has a device open. What a
// device does takes no CPU time, and the node cannot measure it.
func (in *instance) worksOnDevice(idleFor time.Duration) bool {
	user, ok := in.sandbox.(deviceUser)
	return ok && idleFor > in.Spec.IdleTimeout/2 && user.HasDeviceOpen()
}

// reportsProcesses costs less than a look.
func (in *instance) reportsProcesses() bool {
	guest, late := in.sandbox.(lateReporter)
	return late && guest.Busy()
}

// hasUnreportedProcesses asks a sandbox that seems to have no processes.
func (in *instance) hasUnreportedProcesses() bool {
	const askTimeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(in.ctx, askTimeout)
	defer cancel()
	guest, late := in.sandbox.(lateReporter)
	return late && guest.AskBusy(ctx)
}

func (a *activity) hasProcesses() bool { return a.load.Processes > a.ownProcesses }

// inCallSince reports whether a connection to the outside has been in use at or after a time.
func (in *instance) inCallSince(t time.Time) bool {
	return in.Connections != nil && !in.Connections().InUseUntil.Before(t)
}

// inLull reports whether the workspace is probably between two calls. The caller holds Service.mu.
func (in *instance) inLull() bool {
	return in.Connections != nil && in.Connections().LullFrom.Before(time.Now()) && !in.sleepCutsSessions()
}

// sleepCutsSessions requires Service.mu. The agent of another build may be too old to let any session rejoin.
func (in *instance) sleepCutsSessions() bool {
	return in.incoming.Load() > 0 || in.foreignAgent && in.otherSessions() > 0
}

// work requires Service.mu.
func (in *instance) work() pressure.Work {
	switch {
	case in.life.CanKeepMemory && in.sleepCutsSessions():
		return pressure.InCall
	case !in.hasProcesses():
		return pressure.Nothing
	case in.inCallSince(time.Now()):
		return pressure.InCall
	case in.Connections != nil && in.Connections().Open > 0:
		return pressure.Connected
	}
	return pressure.Processes
}

// busy reports whether processes have worked since the last look. The caller holds Service.mu.
func (a *activity) busy(load sandbox.Load, now time.Time) bool {
	elapsed := max(now.Sub(a.observedAt), monitorInterval)
	return load.Processes > a.ownProcesses && !load.Quiet && (load.CPU-a.load.CPU).Seconds() > busyShare*elapsed.Seconds()
}

// observe looks at what the processes have done. A workspace without any costs nothing.
func (in *instance) observe(now time.Time) {
	s := in.service
	unread := in.hasUnreadResults()
	s.mu.Lock()
	in.unreadResults = unread
	awake := in.awake
	wasWriting := in.writers > 0
	usedAt := in.usedAt
	s.mu.Unlock()
	if !awake && !in.reportsProcesses() {
		return
	}
	load := in.sandbox.Load()
	usesShm := in.tracksStake && in.usesSharedMemory(load)
	usesScratch := in.hasScratchFiles(load)
	onDevice := in.worksOnDevice(now.Sub(usedAt))

	s.mu.Lock()
	defer s.mu.Unlock()
	if load.Processes == 0 { // it has ended
		in.load.ResidentBytes = 0
		in.load.KernelBytes = 0
		return
	}
	if now.Before(in.observedAt) {
		return // another look was later
	}
	if load.CPU > in.load.CPU {
		in.markChanged(now)
	}
	if in.busy(load, now) || in.inCallSince(in.observedAt) || onDevice {
		in.usedAt = now
	}
	if load.MemoryBytes() > in.load.MemoryBytes()+workcopy.MinGrowthBytes {
		in.grewAt = now
	}
	// Each look adds its CPU time, and what came before fades.
	fade := math.Exp(-now.Sub(in.observedAt).Seconds() / cpuWindow.Seconds())
	in.cpuMillis = in.cpuMillis*fade + 1000*(load.CPU-in.load.CPU).Seconds()/cpuWindow.Seconds()
	in.awake = load.Processes > in.ownProcesses || wasWriting || in.writers > 0 || in.usedAt != usedAt
	if !in.awake {
		in.cpuMillis = 0
	}
	in.load = load
	if in.hasProcesses() {
		in.processesAt = now
	}
	in.stake.usesShm = usesShm
	in.usesScratch = usesScratch
	in.observedAt = now
}

// observeAll observes the running workspaces, and returns them.
func (s *Service) observeAll(now time.Time) []*instance {
	running := s.running()
	for _, in := range running {
		in.observe(now)
	}
	return running
}
