package sandbox

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/netns"
	"holdfast/sandbox/internal/starter"
	"holdfast/sandbox/internal/stdio"
)

const (
	// Besides the limit, a guest's cgroup has this much and an eighth of the limit: for
	// gVisor itself, and for what a process takes before the agent has killed it.
	guestHeadroomBytes = 96 << 20
	// Each process of a guest takes two threads of the host, and gVisor has its own.
	hostThreadsPerProcess, guestKernelThreads = 3, 512
	// boostMillis is the least CPU while gVisor starts, saves or restores a guest.
	boostMillis = 2000

	// restoreBytesPerSecond is the slowest restore that is not taken for one that hangs.
	restoreBytesPerSecond = 32 << 20
)

// GVisorOverheadBytes returns how much memory a guest may take beyond its limit.
func GVisorOverheadBytes(limitBytes int64) int64 { return guestHeadroomBytes + limitBytes/8 }

func (g *Guest) hostMemoryLimit() int64 {
	return g.spec.Limits.MemoryBytes + GVisorOverheadBytes(g.spec.Limits.MemoryBytes)
}

// limit sets the limits of the guest's cgroup.
func (g *Guest) limit(boost bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.boosted = boost
	return g.applyLimits()
}

// applyLimits requires g.mu.
func (g *Guest) applyLimits() error {
	l := g.spec.Limits
	limits := cgroup.Limits{
		MemoryBytes: g.hostMemoryLimit(), CPUMillis: l.CPUMillis, MaxCPUMillis: l.MaxCPUMillis,
		PIDs: min(hostThreadsPerProcess*l.PIDs+guestKernelThreads, maxPIDs), IO: l.io(),
	}
	if g.boosted {
		limits.CPUMillis = max(limits.CPUMillis, boostMillis)
	} else if g.throttled {
		limits.CPUMillis = min(limits.CPUMillis, throttledMillis)
		limits.MaxCPUMillis = 0
	}
	if g.alive.Err() != nil {
		return errEnded
	}
	return g.group.Limit(limits)
}

// boot returns when the agent has taken the command or, in an early guest, waits for it. After an
// error the caller disposes of the guest.
func (g *Guest) boot(ctx context.Context, out Streams, memory string) error {
	timeout := startTimeout
	if memory != "" {
		if err := g.adoptStamp(memory); err != nil {
			return err
		}
		timeout += time.Duration(g.spec.Limits.MemoryBytes/restoreBytesPerSecond) * time.Second
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(timeout, func() { cancel(fmt.Errorf("gVisor did not start within %s", timeout)) })
	defer late.Stop()
	defer context.AfterFunc(g.alive, func() { cancel(nil) })()
	defer context.AfterFunc(ctx, g.force)() // on cgroup v1, a signal does not end a suspended runsc
	if g.spec.Docker {                      // the copy of its images takes as long as they are large
		late.Stop()
	}
	if err := g.prepare(); err != nil {
		return err
	}
	if g.spec.Docker {
		late.Reset(timeout)
	}
	if err := g.startKernel(ctx, out, memory); err != nil {
		return err
	}
	if err := netns.Do(g.jail.network, netns.AddressLink); err != nil {
		return fmt.Errorf("connect to the sandbox's network: %w", err)
	}
	if g.early {
		return g.reachAgent(ctx)
	}
	return g.run(ctx, out)
}

// run connects a guest whose kernel runs, and gives its agent the command.
func (g *Guest) run(ctx context.Context, out Streams) error {
	if err := g.connect(ctx, g.restored); err != nil {
		return err
	}
	if err := g.limit(false); err != nil {
		return err
	}
	if err := g.resetSevered(); err != nil {
		g.runtime.machine.log.Warn("a restored sandbox's old connections are reset only once it writes to them", "sandbox", g.spec.ID, "error", err)
	}
	status, first, err := g.request(ctx, agent.Request{Op: agent.OpRun, Run: g.runRequest(out)})
	if first.NoDocker {
		return errNoDocker
	}
	g.status = status
	g.busy.Store(first.Busy)
	g.quiet.Store(first.Quiet)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
	}
	return nil
}

// ErrUnconfirmed is in the error of a start whose command was sent, and so may have run.
var ErrUnconfirmed = errors.New("the sandbox did not confirm the start")

func (g *Guest) prepare() error {
	m := g.runtime.machine
	if err := m.check(); err != nil {
		return err
	}
	if err := g.runtime.joinKeeper(g); err != nil {
		return err
	}
	group, err := m.cgroups.Create(fmt.Sprintf("%s_g%d", g.spec.ID, g.runtime.started.Add(1)), g.spec.Limits.anyIO())
	if err != nil {
		return err
	}
	g.mu.Lock()
	g.group = group
	g.mu.Unlock()
	if err := g.enforceDeadline(); err != nil {
		return err
	}
	if err := g.limit(true); err != nil {
		return err
	}
	return g.buildJail()
}

func (g *Guest) enforceDeadline() error {
	fence, err := g.spec.Deadline.enforce(g.keeper.launcher, g.group, nil, g.force)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.fence = fence
	return err
}

// startKernel runs runsc, which leaves gVisor's kernel running.
func (g *Guest) startKernel(ctx context.Context, out Streams, memory string) error {
	cmd := runscCommand(nil, "run", "--detach", "--bundle=/", "--pid-file="+jailPIDFile)
	if memory != "" {
		dir, err := os.Open(memory)
		if err != nil {
			return err
		}
		defer dir.Close()
		cmd = runscCommand(dir, "restore", "--detach", "--bundle=/", "--pid-file="+jailPIDFile, "--background=false", imagePath)
	}
	if g.spec.Docker && len(g.spec.Mounts) == 0 { // then no mount changes from outside, and gVisor need not check at each lookup
		cmd.Args = slices.Insert(cmd.Args, 1, "--file-access-mounts=exclusive")
	}
	cgroups, err := g.group.Procs()
	if err != nil {
		return err
	}
	cmd.Path = jailProgram
	cmd.Args = append([]string{starter.Name, strconv.Itoa(len(cgroups))}, cmd.Args...)
	cmd.ExtraFiles = append(cmd.ExtraFiles, cgroups...)
	theirs, err := g.openStreams(out)
	defer linux.CloseFiles(theirs)
	if err != nil {
		return err
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = theirs[0], theirs[1], theirs[2]
	if err := g.runsc(ctx, cmd); err != nil {
		return err
	}
	return g.findKernel()
}

// openStreams returns the agent's standard input, output and error, which are its command's.
func (g *Guest) openStreams(out Streams) (theirs []*os.File, err error) {
	stdin, err := g.openStdin()
	if err != nil {
		return nil, err
	}
	theirs = append(theirs, stdin)
	for i, w := range []io.Writer{out.Stdout, out.Stderr} {
		if i == 1 && stdio.Same(out.Stdout, out.Stderr) {
			return append(theirs, theirs[1]), nil
		}
		ours, input, err := os.Pipe()
		if err != nil {
			return theirs, err
		}
		theirs = append(theirs, input)
		g.streams = append(g.streams, stdio.NewStream(stdio.OutputNames[i], ours, w))
	}
	return theirs, nil
}

func (g *Guest) openStdin() (*os.File, error) {
	if g.spec.StdinFile != nil {
		_ = g.spec.StdinFile.Fd() // puts a pipe from os.Pipe into blocking mode, as for a native sandbox
		return linux.DuplicateFile(g.spec.StdinFile)
	}
	stdin, err := stdio.NewStdin()
	if err != nil {
		return nil, err
	}
	if err := stdio.FillStdin(stdin, g.spec.Stdin); err != nil {
		stdin.Close()
		return nil, err
	}
	return stdin, nil
}

// findKernel opens a pidfd for gVisor's kernel, in the pid namespace that runsc counts in.
func (g *Guest) findKernel() error {
	var text []byte
	err := g.jail.inside(func() (err error) {
		text, err = os.ReadFile(jailPIDFile)
		return err
	})
	if err != nil {
		return err
	}
	depth := len(linux.NamespacePIDs(os.Getpid())) + 1
	pids, err := g.group.PIDs()
	for _, pid := range pids {
		if ids := linux.NamespacePIDs(pid); len(ids) >= depth && bytes.Equal(ids[depth-1], bytes.TrimSpace(text)) {
			fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
			if err == nil {
				g.kernel = os.NewFile(uintptr(fd), "gvisor")
				g.kernelPID = pid
			}
			return os.NewSyscallError("pidfd_open", err)
		}
	}
	return cmp.Or(err, errors.New("gVisor ended as soon as it had started"))
}

func (g *Guest) runRequest(out Streams) agent.Run {
	spec := g.spec
	run := agent.Run{WorkDir: spec.WorkDir, UID: g.user.UID, GID: g.user.GID, MemoryBytes: spec.Limits.MemoryBytes, PIDs: spec.Limits.PIDs}
	run.OnlyFilters = spec.Ending.OnlyFilters
	run.Outputs = spec.Ending.Outputs
	run.FailIfBusy = spec.Ending.FailIfBusy
	run.BestEffort = spec.Ending.BestEffort
	run.TolerateLimits = spec.TolerateLimits
	if spec.Docker {
		run.Docker = true
		run.DockerEnv = dockerEnv(spec.Env)
		run.DockerCAs, run.DockerCAVariables = spec.containerCAs()
	}
	if spec.Idle {
		return run
	}
	run.OneOutput = stdio.Same(out.Stdout, out.Stderr)
	for _, arg := range spec.Command {
		run.Command = append(run.Command, []byte(arg))
	}
	for _, entry := range spec.Env {
		run.Env = append(run.Env, []byte(entry))
	}
	return run
}
