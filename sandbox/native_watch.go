package sandbox

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/lateoutput"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/space"
	"holdfast/sandbox/internal/stdio"
)

// arm starts the clocks and the goroutines of a sandbox that runs.
func (s *Sandbox) arm(ctx context.Context) {
	for _, st := range s.streams {
		st.W = s.late.Count(st.W)
		go st.Run()
	}
	s.stopTimeLimits = enforceTimeLimits(ctx, s.limits, s.started, s.group.CPU, s.Kill)
	s.gauge = startGauge(s.group, func() int64 {
		s.endIfMisled()
		return s.lookAtScratch()
	})
	s.mu.Lock()
	s.armed = true
	why := s.why
	s.mu.Unlock()
	s.ipc.run(s)
	if why != "" { // Close came while we started
		s.Kill(why)
	}
	go s.watch()
}

// watch lives as long as the sandbox and makes its result.
func (s *Sandbox) watch() {
	last, err := s.reports()
	tmpTookMemory := s.group.OOMKills() > 0 && s.tmpTakesMemory()
	var unfinished lateoutput.Outcome
	if err == nil && last.Kind == protocol.ReportExited && last.Step != protocol.LeftNothing {
		unfinished = s.awaitLateOutput()
		s.endRemaining()
	}
	if s.limits.anyIO() {
		s.group.ReleaseIO()
	}
	// Alone, the init waits for its end, and nobody needs to wait for that.
	// Otherwise the kernel kills whatever the command left, and the pidfd
	// is readable when all of it is gone.
	gone := true
	if alone := err == nil && last.Kind == protocol.ReportExited && last.Step == protocol.LeftNothing; !alone {
		s.releaseCPU()
		late := time.AfterFunc(slowEnd, s.tellSlowEnd)
		gone = s.awaitEnd()
		late.Stop()
	}
	wall := time.Since(s.started)
	s.stopTimeLimits()
	s.gauge.stop()
	s.mu.Lock()
	why, killMessage := s.why, s.killMessage
	s.ended = true
	if s.stopped != nil {
		s.stopped.Stop()
	}
	s.mu.Unlock()
	if gone { // before the result, so that a task which follows this one does not find its segments
		s.ipc.leave()
	}
	cut := stdio.Finish(s.streams)
	use := s.group.Usage()
	s.result = s.judge(last, err, why, use)
	s.result.AddLateOutput(unfinished)
	s.result.MemoryKills = use.OOMKills
	s.result.TmpTookMemory = tmpTookMemory
	s.notePIDs(&s.result)
	s.result.TmpFull = last.TmpFull != 0 || s.tmpFull
	s.result.ShmFull = last.ShmFull != 0 || s.shmFull
	s.gauge.explainThrashing(&s.result, s.limits.MemoryBytes)
	s.result.NotEnforced = s.group.NotEnforced()
	if s.limits.CPUTime > 0 {
		if _, ok := s.group.CPU(); !ok {
			s.result.NotEnforced = append(s.result.NotEnforced, "cpu_time")
		}
	}
	for _, refusal := range s.broker.Refusals() {
		s.result.Message = join(s.result.Message, refusal)
	}
	s.result.Message = join(s.result.Message, killMessage)
	s.result.Message = join(s.result.Message, cut)
	s.result.Message = join(s.result.Message, s.keep())
	s.result.Message = join(s.result.Message, s.mountWarning)
	if s.result.ExitCode != 0 {
		s.result.Message = join(s.result.Message, s.mountHint)
	}
	s.judgeTotals(why)
	s.result.Weaker = s.missingLayers()
	s.result.Usage = s.gauge.usage(use, last.MaxRSS<<10)
	s.result.Usage.Wall = wall
	if last.Kind == protocol.ReportExited { // what the machine's cgroups do not count
		if use.CPU == 0 {
			s.result.Usage.CPU = time.Duration(last.User+last.System) * time.Microsecond
		}
	}
	s.used, s.leftIPC = use, last.IPC != 0
	if s.setAside() {
		s.rt.wg.Add(1)
		s.aside.register()
		s.rt.release(s)
		close(s.done)
		return
	}
	close(s.done)
	runtime.Gosched() // to whoever waits for it
	// The init waits to be killed, and would then wait for its turn.
	if s.group.MayOwe(use.CPU) {
		s.releaseCPU()
	}
	s.mu.Lock()
	s.released = true
	s.mu.Unlock()
	_ = s.pidfd.SetReadDeadline(time.Time{}) // see boundEnd
	// What is left: the init with its mounts, and empty cgroups, whose removal
	// takes longer than a whole short life. Close waits for it.
	if gone {
		s.dispose()
	} else {
		s.disposeLater()
	}
	s.rt.release(s)
}

// reports reads until the command's end, and returns the last report.
func (s *Sandbox) reports() (protocol.Report, error) {
	for {
		rep, fd, err := protocol.Receive(s.conn)
		if errors.Is(err, unix.ECONNRESET) {
			continue // the init left an exec request unread, but may have reported
		}
		if err != nil {
			if fd >= 0 {
				unix.Close(fd)
			}
			if !errors.Is(err, protocol.ErrInitGone) {
				_ = linux.SignalFD(s.pidfd, unix.SIGKILL, 0)
			}
			return rep, err
		}
		if fd >= 0 && rep.Kind == protocol.ReportExited && s.series != nil {
			s.next = os.NewFile(uintptr(fd), "command")
		} else if fd >= 0 {
			unix.Close(fd)
		}
		if rep.Kind == protocol.ReportExited || rep.Kind == protocol.ReportExecFailed {
			s.mu.Lock()
			s.ended = true
			s.awaitsLate = rep.Kind == protocol.ReportExited && rep.Step != protocol.LeftNothing
			s.mu.Unlock()
			return rep, nil
		}
	}
}

// judge says why the attempt ended.
func (s *Sandbox) judge(last protocol.Report, err error, why EndReason, use cgroup.Usage) Result {
	res := Result{ExitCode: -1}
	status := syscall.WaitStatus(last.Status)
	switch {
	case err == nil && last.Kind == protocol.ReportExecFailed:
		res.Reason = EndStartFailed
		res.Message = protocol.StartFailure(last)
		if why != "" {
			res.Reason = why
		}
		return res
	case err == nil && status.Exited():
		res.Reason, res.ExitCode = EndExit, status.ExitStatus()
	case err == nil && status.Signaled():
		res.Reason, res.Signal = EndSignal, unix.SignalName(status.Signal())
	default:
		res.Reason, res.Message = EndLost, "the sandbox vanished without a report"
		if why != "" || use.OOMKills > 0 {
			res.Signal, res.Message = "SIGKILL", ""
		}
	}
	switch {
	case why != "":
		res.Reason = why
		if why == EndCPUTime {
			res.Message = fmt.Sprintf("it used its %s of CPU time", s.limits.CPUTime)
		}
	case use.OOMKills > 0 && res.Reason == EndLost:
		res.Reason = EndSignal // its init was among them
	}
	switch {
	case use.HostOOM && res.failed():
		res.blame(EndLost, fmt.Sprintf("the machine ran out of memory, not the task: the kernel killed %d of its processes", use.OOMKills))
	case use.HostOOM:
		res.Message = fmt.Sprintf("%d of its processes were killed because the machine ran out of memory", use.OOMKills)
	case use.OOMKills > 0 && res.failed():
		res.MemoryReached = true
		res.blame(EndOutOfMemory, fmt.Sprintf("the kernel killed %d of its processes at the limit of %d MiB", use.OOMKills, s.limits.MemoryBytes>>20))
	case use.OOMKills > 0:
		res.MemoryReached = true
		res.Message = fmt.Sprintf("%d of its processes were killed at the limit of %d MiB", use.OOMKills, s.limits.MemoryBytes>>20)
	}
	res.blameScratch(s.scratchBounds.exceededBy(s.scratch))
	return res
}

// lookAtScratch is noteFull for the gauge. A program that runs out of space often removes its files before it exits.
func (s *Sandbox) lookAtScratch() (leastFreeBytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.noteFull()
}

// noteFull looks at /tmp and /dev/shm, also before a kill, which leaves the init no time to.
// It returns the least free space of those that have not been full yet. It requires mu.
func (s *Sandbox) noteFull() (leastFreeBytes int64) {
	leastFreeBytes = math.MaxInt64
	if !s.armed || s.ended {
		return leastFreeBytes
	}
	isFull := func(name string) bool {
		dir := s.memoryDir(name)
		if !dir.Full && dir.FreeBytes > 0 {
			leastFreeBytes = min(leastFreeBytes, dir.FreeBytes)
		}
		return dir.Full
	}
	s.tmpFull = s.tmpFull || isFull("tmp")
	s.shmFull = s.shmFull || isFull("dev/shm")
	return leastFreeBytes
}

// tmpTakesMemory reports whether /tmp and /dev/shm hold over half of the memory limit.
func (s *Sandbox) tmpTakesMemory() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.memoryDir("tmp").UsedBytes+s.memoryDir("dev/shm").UsedBytes > s.limits.MemoryBytes/2
}

// memoryDir returns the space of a directory below the sandbox's root, if that is in memory.
// It requires mu, and an init that has not been released.
func (s *Sandbox) memoryDir(name string) Space {
	if s.procRoot == "" {
		s.procRoot = fmt.Sprintf("/proc/%d/root", linux.PIDOf(s.pidfd))
	}
	root, err := unix.Open(s.procRoot, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return Space{}
	}
	defer unix.Close(root)
	if linux.SignalFD(s.pidfd, 0, 0) != nil { // the ID may be another process's by now
		return Space{}
	}
	// A kill must not wait for a disk.
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS | resolveCached}
	fd, err := unix.Openat2(root, name, &how)
	if err != nil {
		return Space{}
	}
	defer unix.Close(fd)
	var st unix.Statfs_t
	if unix.Fstatfs(fd, &st) != nil || st.Type != unix.TMPFS_MAGIC {
		return Space{}
	}
	return space.Of(&st)
}

// resolveCached is RESOLVE_CACHED of openat2(2).
const resolveCached = 0x20

// Wait returns the result. It may be called many times, by many.
func (s *Sandbox) Wait() Result {
	<-s.done
	return s.result
}

// over says whether Wait would not block.
func (s *Sandbox) over() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// Done is closed when Wait would not block.
func (s *Sandbox) Done() <-chan struct{} { return s.done }

// Kill kills every process of the sandbox at once. The first reason given by
// Kill or Stop stands, unless the result was complete before. It does not wait.
func (s *Sandbox) Kill(reason EndReason) {
	s.mu.Lock()
	if s.why == "" && (!s.ended || s.awaitsLate) {
		s.why = reason
	}
	s.noteFull()
	s.mu.Unlock()
	s.force(nil)
}

// force kills whatever lives: PID 1, which takes all others along, and each of them
// besides, for a PID 1 that gets no processor takes nobody along. With a launcher it
// does so only to a sandbox of that one. Before arm nothing happens: that will see why.
func (s *Sandbox) force(of *launcherClient) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.armed || s.released || of != nil && s.l != of {
		return
	}
	s.touched = true
	if err := linux.SignalFD(s.pidfd, unix.SIGKILL, 0); err != nil {
		s.rt.log.Error("kill a sandbox", "sandbox", s.id, "error", err)
	}
	s.boundEnd()
	s.releaseCPU()
	s.group.KillAll()
	s.fence.removeLater()
	if s.limits.anyIO() {
		s.group.ReleaseIO()
	}
}

// Stop sends SIGTERM to the command's process group, and to all other processes
// once the command has exited. It kills whatever is left after the grace. It does
// not wait.
func (s *Sandbox) Stop(reason EndReason, grace time.Duration) {
	if grace <= 0 {
		s.Kill(reason)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended && !s.awaitsLate || s.stopped != nil {
		return
	}
	if s.why == "" {
		s.why = reason
	}
	s.noteFull()
	s.stopped = time.AfterFunc(grace, func() { s.Kill(reason) })
	s.terminateCommand()
}

// keep hands the scratch folder over, if somebody wants it. It says for people
// why that failed, or nothing.
func (s *Sandbox) keep() string { return keepScratch(s.files, s.scratch) }
