package sandbox

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/prover"
)

// Prove runs real sandboxes in which this very program tries to get out: to see
// the host's files and processes, to reach listeners on the host, to gain
// rights, to use more memory and processes than granted. If any attempt
// succeeds the machine cannot isolate: Prove returns *ErrCannotIsolate, and so
// does every Start that follows. A node takes no tasks until it has passed.
// The Proof says of each check how it ended, also beside an error.
func (r *Runtime) Prove(ctx context.Context) (Proof, error) {
	if err := r.Check(); err != nil {
		reason := "no sandbox can be started"
		if c := (*ErrCannotIsolate)(nil); errors.As(err, &c) {
			reason += ": " + c.Ability
		}
		return newProof(reason), err
	}
	began := time.Now()
	p := newProof("")
	err := r.proveAll(ctx, p)
	p.Took = time.Since(began)
	if err == nil || ctx.Err() != nil {
		return p, err
	}
	var cannot *ErrCannotIsolate
	if !errors.As(err, &cannot) {
		return p, err
	}
	r.refuseAll(cannot)
	r.log.Error("the isolation self-test failed: no task will run", "reason", cannot.Reason)
	return p, cannot
}

const proofPIDs = 24 // Go itself needs some ten threads

// proveAll tries everything, also when something got out before.
func (r *Runtime) proveAll(ctx context.Context, p Proof) error {
	c, closeHost, err := r.hostTargets()
	if err != nil {
		return err
	}
	defer closeHost()
	for _, prove := range []func(context.Context, Proof) error{
		func(ctx context.Context, p Proof) error { return r.proveIsolation(ctx, c, p) }, r.proveMemory, r.provePIDs, r.proveReuse,
	} {
		if err := prove(ctx, p); err != nil {
			return err
		}
	}
	var could []string
	for _, c := range p.With(Escaped) {
		could = append(could, c.Detail)
	}
	if len(could) > 0 {
		return unproven("a sandbox could %s", strings.Join(could, ", "))
	}
	return nil
}

func (r *Runtime) proveIsolation(ctx context.Context, c prover.Challenge, p Proof) error {
	res, found, err := r.runProver(ctx, c, Limits{})
	if err != nil {
		return err
	}
	if res.Reason != EndExit || res.ExitCode != 0 {
		return unproven("the prover ended by %s, code %d (%s)", res.Reason, res.ExitCode, res.Message)
	}
	for _, w := range prover.Checks {
		i := slices.IndexFunc(found, func(f prover.Finding) bool { return f.Name == w.Name })
		switch {
		case i < 0:
			return unproven("the prover said nothing of %s", w.Name)
		case len(found[i].Could) > 0:
			p.set(w.Name, Escaped, strings.Join(found[i].Could, ", "))
		case found[i].Skipped != "":
			p.set(w.Name, NotTried, found[i].Skipped)
		default:
			p.set(w.Name, Held, fmt.Sprintf("%d tries", found[i].Tries))
		}
	}
	return nil
}

func (r *Runtime) proveMemory(ctx context.Context, p Proof) error {
	res, found, err := r.runProver(ctx, prover.Challenge{Task: prover.TaskMemory, Amount: 4 * prover.MemoryBytes}, Limits{MemoryBytes: prover.MemoryBytes})
	if err != nil {
		return err
	}
	switch {
	case res.Reason == EndOutOfMemory:
		p.set(checkMemory, Held, fmt.Sprintf("killed within %d MiB", prover.MemoryBytes>>20))
	case res.Reason != EndExit || res.ExitCode != 0:
		return unproven("the prover ended by %s, code %d (%s)", res.Reason, res.ExitCode, res.Message)
	case len(found) > 0 && found[0].Name == prover.LimitUnreadable:
		return unproven("a sandbox cannot read its memory limit in %s", layout.CgroupDir)
	case len(found) > 0:
		p.set(checkMemory, Escaped, fmt.Sprintf("%s with a limit of %d MiB", strings.Join(found[0].Could, ", "), prover.MemoryBytes>>20))
	default:
		p.set(checkMemory, Held, fmt.Sprintf("kept within %d MiB", prover.MemoryBytes>>20))
	}
	return nil
}

func (r *Runtime) provePIDs(ctx context.Context, p Proof) error {
	_, found, err := r.runProver(ctx, prover.Challenge{Task: prover.TaskPIDs, Amount: 4 * proofPIDs}, Limits{PIDs: proofPIDs})
	if err != nil {
		return err
	}
	if len(found) > 0 {
		p.set(checkProcesses, Escaped, fmt.Sprintf("%s with a limit of %d", strings.Join(found[0].Could, ", "), proofPIDs))
		return nil
	}
	p.set(checkProcesses, Held, fmt.Sprintf("refused within %d", proofPIDs))
	return nil
}

func unproven(format string, args ...any) error {
	return &ErrCannotIsolate{Ability: "proof", Reason: fmt.Sprintf(format, args...),
		Remedy: "this machine's kernel or configuration leaks; report it with the kernel's version and run tasks elsewhere"}
}

// hostTargets opens what the prover must not reach.
func (r *Runtime) hostTargets() (prover.Challenge, func(), error) {
	c := prover.Challenge{Task: prover.TaskEscape, Namespaces: map[string]string{}, Weaker: r.weaker, CorePiped: r.host.corePiped(), PIDs: []int{os.Getpid(), os.Getppid()}}
	for _, ns := range layout.Namespaces {
		if ns == "time" && slices.Contains(r.weaker, protocol.AbilityTime) {
			continue
		}
		own, err := os.Readlink("/proc/self/ns/" + ns)
		if err != nil {
			return c, nil, fmt.Errorf("prove the isolation: %w", err)
		}
		c.Namespaces[ns] = own
	}
	l, err := r.launch()
	if err != nil {
		return c, nil, err
	}
	c.Launcher = map[string]string{}
	for _, ns := range layout.Namespaces {
		// Without CAP_SYS_PTRACE a node may not look; the comparison with its own is left.
		if theirs, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/%s", l.proc.Pid, ns)); err == nil && ns != "time" {
			c.Launcher[ns] = theirs
		}
	}
	hidden := []string{"/root", "/home", "/var/lib", "/var/log", "/boot", "/sys/kernel", "/sys/class/mem", "/run", "/etc/shadow", "/etc/machine-id"}
	if pid := os.Getpid(); pid > 1 {
		hidden = append(hidden, fmt.Sprintf("/proc/%d", pid))
	}
	for _, p := range hidden {
		if _, err := os.Lstat(p); err == nil {
			c.Hidden = append(c.Hidden, p)
		}
	}
	if self, err := os.Executable(); err == nil && !slices.ContainsFunc(reserved, func(dir string) bool { return linux.Within(self, dir) }) {
		c.Hidden = append(c.Hidden, filepath.Clean(self))
	}
	// On the loopback alone: nothing listens where a network could reach it.
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return c, nil, fmt.Errorf("prove the isolation: %w", err)
	}
	abstract, err := net.Listen("unix", fmt.Sprintf("@holdfast-proof-%d-%d", os.Getpid(), time.Now().UnixNano()))
	if err != nil {
		tcp.Close()
		return c, nil, fmt.Errorf("prove the isolation: %w", err)
	}
	for _, l := range []net.Listener{tcp, abstract} {
		c.Dial = append(c.Dial, [2]string{l.Addr().Network(), l.Addr().String()})
	}
	return c, func() { tcp.Close(); abstract.Close() }, nil
}

func proverSpec(c prover.Challenge, lim Limits) (Spec, error) {
	input, err := json.Marshal(c)
	lim.CPUMillis, lim.WallTime = 1000, cmp.Or(lim.WallTime, startTimeout)
	return Spec{
		ID: "proof-" + c.Task, Command: []string{prover.Name}, Env: prover.Env,
		Stdin: input, Limits: lim, Mounts: []Mount{{Source: "/proc/self/exe", Target: "/proof/" + prover.Name, self: true}},
	}, err
}

func (r *Runtime) runProver(ctx context.Context, c prover.Challenge, lim Limits) (Result, []prover.Finding, error) {
	spec, err := proverSpec(c, lim)
	if err != nil {
		return Result{}, nil, err
	}
	var out bytes.Buffer
	s, err := r.Start(ctx, spec, Streams{Stdout: &out})
	if err != nil {
		return Result{}, nil, fmt.Errorf("prove the isolation: %w", err)
	}
	return awaitProver(ctx, s, &out)
}

func awaitProver(ctx context.Context, s *Sandbox, out *bytes.Buffer) (Result, []prover.Finding, error) {
	res := s.Wait()
	if err := ctx.Err(); err != nil {
		return res, nil, err
	}
	if res.Reason == EndLost { // says nothing about the host's isolation
		return res, nil, fmt.Errorf("the isolation self-test was interrupted: %s", res.Message)
	}
	if res.Reason == EndTimeout { // nor does a host that is busy
		return res, nil, fmt.Errorf("the isolation self-test did not finish in %v", s.limits.WallTime)
	}
	var found []prover.Finding
	if out.Len() > 0 {
		if err := json.Unmarshal(out.Bytes(), &found); err != nil {
			return res, nil, unproven("the prover said %.200q", out.String())
		}
	}
	return res, found, nil
}

// Recheck is Prove for a runtime in use. It only reports: a proof that fails,
// perhaps because the host is busy, does not stop later sandboxes.
func (r *Runtime) Recheck(ctx context.Context) (Proof, error) {
	began, p := time.Now(), newProof("")
	err := r.proveAll(ctx, p)
	p.Took = time.Since(began)
	return p, err
}
