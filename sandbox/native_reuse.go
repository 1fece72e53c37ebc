package sandbox

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/stdio"
	"holdfast/sandbox/internal/traces"
)

// An init whose task has left no trace can serve another attempt, which gets a Sandbox of its own.
// Package traces lists what is checked and reset.

// Parked is a sandbox that is as clean as a new one, for Spec.Parked. It holds nothing of its last task.
type Parked struct{ init *initProcess }

// series is what an init needs to serve several attempts. It is made before the first runs.
type series struct {
	spec       sharedSpec
	cgroup     *cgroup.Series
	namespaces *traces.Inspector
	volume     *traces.Directory // nil without one
	bootID     *os.File
}

// sharedSpec is what the attempts in one sandbox have in common.
type sharedSpec struct {
	owner, rootFS string
	network       Network
	limits        Limits
	volume        *Volume
}

// sharedPart returns false if the spec asks for anything else that is not the command's own.
// So a new field of Spec rules reuse out.
func (s Spec) sharedPart() (shared sharedSpec, ok bool) {
	shared = sharedSpec{s.Owner, s.RootFS, s.Network, s.Limits, s.Volume}
	plainVolume := s.Volume == nil || !s.Volume.onDisk && s.Volume.annex == nil && s.Volume.layered == nil
	if !s.Reusable || s.Owner == "" || !plainVolume || s.Limits.anyIO() {
		return shared, false
	}
	if len(s.Mounts) == 0 || len(s.Mounts) == 1 && s.proof() {
		s.Mounts = nil
	}
	if len(s.VolumeLayers) == 0 {
		s.VolumeLayers = nil
	}
	s.Owner, s.RootFS, s.Network, s.Limits, s.Volume = "", "", "", Limits{}, nil
	s.ID, s.Command, s.Env, s.WorkDir, s.Stdin, s.StdinFile = "", nil, nil, "", nil, nil
	s.Deadline, s.Ending, s.TolerateLimits, s.Reusable, s.Parked = nil, Ending{}, false, false, nil
	return shared, reflect.ValueOf(s).IsZero()
}

// beginSeries leaves c.series nil if the init cannot serve another attempt.
func (c *initProcess) beginSeries(spec Spec) {
	shared, ok := spec.sharedPart()
	if !ok || len(c.rt.weaker) > 0 || c.secrets != nil {
		return
	}
	c.series = &series{spec: shared}
	if err := c.series.open(c); err != nil || !c.alive() {
		c.rt.log.Debug("a sandbox will not be used again", "error", err)
		c.series.close()
		c.series = nil
	}
}

func (r *series) open(c *initProcess) (err error) {
	if r.cgroup, err = c.rt.cgroups.NewSeries(c.group, fmt.Sprint("/proc/", linux.PIDOf(c.pidfd), "/root", layout.CgroupDir)); err != nil {
		return err
	}
	if r.namespaces, err = traces.Inspect(linux.PIDOf(c.pidfd)); err != nil {
		return err
	}
	if v := r.spec.volume; v != nil {
		if r.volume, err = traces.OpenDirectory(v.root, volumeFilesMode, v.empty); err != nil {
			return err
		}
	}
	r.bootID, err = c.l.sys.openBootID(c.view)
	return err
}

func (r *series) close() {
	if r == nil {
		return
	}
	if r.cgroup != nil {
		r.cgroup.Close()
	}
	if r.namespaces != nil {
		r.namespaces.Close()
	}
	if r.volume != nil {
		r.volume.Close()
	}
	linux.CloseFiles([]*os.File{r.bootID})
}

// openedTotals reports whether the task has opened a file of its cgroup that is not reset between tasks.
func (s *Sandbox) openedTotals() bool {
	return s.series != nil && s.rt.off&protocol.CtlLeftReader == 0 && s.series.cgroup.OpenedTotals()
}

// endIfMisled spares a task the rest of a run whose result will not count.
func (s *Sandbox) endIfMisled() {
	if s.openedTotals() && s.reused { // it also empties the kernel's queue
		s.Kill(EndMisled)
	}
}

// judgeTotals takes the result from a task that may have read the figures of earlier ones.
func (s *Sandbox) judgeTotals(why EndReason) {
	s.result.OpenedTotals = s.openedTotals()
	if s.result.OpenedTotals && s.reused && (why == "" || why == EndMisled) {
		s.result.Reason, s.result.ExitCode, s.result.Signal = EndMisled, -1, ""
		s.result.Message = "it read its cgroup's totals, which included earlier tasks, and so needs a new sandbox"
	}
}

// setAside takes the init from a sandbox that has its result, if that may be parked.
func (s *Sandbox) setAside() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil || s.touched && s.rt.off&protocol.CtlLeftNodeCall == 0 || s.why != "" {
		return false
	}
	s.released = true
	s.aside = &Parked{s.initProcess}
	return true
}

// Park checks and resets the sandbox of a Reusable spec, and empties its Volume. It returns nil if
// anything is left of the task. Call it or Discard once, after Wait, when the files have been read.
func (s *Sandbox) Park() *Parked {
	p, _ := s.park()
	return p
}

// Discard is Park for a sandbox that nobody needs.
func (s *Sandbox) Discard() { s.aside.Close() }

func (s *Sandbox) park() (*Parked, []traces.Kind) {
	if !s.aside.take() {
		return nil, []traces.Kind{traces.Process}
	}
	c, r, f := s.initProcess, s.series, &traces.Findings{Off: s.rt.off}
	c.closeStreams() // what they hold is charged to the task
	c.command.Close()
	c.command, c.next = c.next, nil
	f.Note(traces.IPC, s.leftIPC)
	f.Note(traces.NodeCall, c.broker.Called())
	f.Note(traces.Limit, s.group.PIDsReached() || r.cgroup.MetMemoryLimit(s.used))
	f.Note(traces.Reader, s.result.OpenedTotals)
	r.namespaces.Clean(f)
	if r.volume != nil {
		r.volume.Clean(f)
	}
	f.Note(traces.Memory, r.cgroup.HasResidue())
	if len(f.Kinds) == 0 {
		s.reset(f)
	}
	p := &Parked{c}
	if len(f.Kinds) > 0 {
		p.dispose()
		return nil, f.Kinds
	}
	p.register()
	return p, nil
}

func (s *Sandbox) reset(f *traces.Findings) {
	r := s.series
	f.Reset(protocol.CtlResetPeak, r.cgroup.ResetPeak)
	f.Reset(protocol.CtlResetQuota, r.cgroup.ResetQuota)
	f.Reset(protocol.CtlResetBootID, func() error { return writeBootID(r.bootID) })
	if f.Off&protocol.CtlResetCPUTime == 0 {
		r.cgroup.Subtract(s.used.CPU, s.result.Usage.Throttled)
	}
	_, err := s.openStreams()
	f.Note(traces.Failure, err != nil)
}

// reuse hands a task to the init of a parked sandbox. After an error, none of the task's code has run.
func (s *Sandbox) reuse(spec Spec, out Streams, task []byte) error {
	if !spec.Parked.take() {
		return errUnfit
	}
	c := spec.Parked.init
	if err := s.handOver(c, spec, task); err != nil {
		s.initProcess = nil
		spec.Parked.dispose()
		return err
	}
	s.rt.wg.Done() // the sandbox has a count of its own
	s.streams = s.carry(out)
	return nil
}

var errUnfit = errors.New("the parked sandbox has ended, or is of another kind")

func (s *Sandbox) handOver(c *initProcess, spec Spec, task []byte) error {
	shared, ok := spec.sharedPart()
	if !ok || c.rt != s.rt || shared != c.series.spec {
		return errUnfit
	}
	if s.rt.off&protocol.CtlResetFence == 0 && !c.fence.passTo(spec.Deadline, func() { s.force(c.l) }) {
		return errUnfit
	}
	if err := stdio.FillStdin(c.stdin, spec.Stdin); err != nil {
		return err
	}
	if spec.Volume != nil && !c.series.volume.ChownFiles(c.who.host.ids()) {
		if err := spec.Volume.handOver(volumeFiles, c.who.host); err != nil {
			return err
		}
	}
	if !c.l.alive() || c.broker.Called() && s.rt.off&protocol.CtlLeftNodeCall == 0 || !c.waits() {
		return errUnfit
	}
	s.initProcess = c
	s.refreshEtc()
	stdin := c.stdin
	if spec.StdinFile != nil {
		stdin = spec.StdinFile
	}
	return c.sendTask(task, []int{int(stdin.Fd()), int(c.inputs[0].Fd()), int(c.inputs[1].Fd())})
}

// sendTask passes streams only to an init that has had a task.
func (c *initProcess) sendTask(task []byte, streams []int) error {
	if c.series != nil {
		protocol.MarkReusable(task, c.rt.off)
	}
	return linux.SendFDs(c.conn, task, streams)
}

// Close removes the sandbox, unless a Start has taken it. It does not wait, and p may be nil.
func (p *Parked) Close() {
	if p.take() {
		p.dispose()
	}
}

// register makes the sandbox available to take. From setAside until it is reused or
// gone, it has a count in Runtime.wg.
func (p *Parked) register() {
	r := p.init.rt
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed() {
		p.dispose()
		return
	}
	r.parked[p] = true
}

// take is true for one caller after register.
func (p *Parked) take() bool {
	if p == nil {
		return false
	}
	r := p.init.rt
	r.mu.Lock()
	defer r.mu.Unlock()
	defer delete(r.parked, p)
	return r.parked[p]
}

func (p *Parked) dispose() {
	go func() {
		c := p.init
		defer c.rt.wg.Done()
		c.fence.remove()
		c.releaseCPU()
		if !c.l.alive() {
			c.group.KillAll() // on cgroup v1, what it has frozen cannot die with it
		}
		c.dispose()
	}()
}

// closeParked follows refuseLaunches.
func (r *Runtime) closeParked() {
	r.mu.Lock()
	all := slices.Collect(maps.Keys(r.parked))
	r.mu.Unlock()
	for _, p := range all {
		p.Close()
	}
}
