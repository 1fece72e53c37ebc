package sandbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/sandbox/internal/prover"
	"holdfast/sandbox/internal/traces"
)

// proveReuse runs three tasks in turn, each of which looks for the traces of the one before. The first leaves those
// that are removed. The others leave those that must be noticed: a process last, because that hides the rest.
func (r *Runtime) proveReuse(ctx context.Context, p Proof) error {
	if slices.ContainsFunc(p.With(Escaped), func(c Check) bool { return c.Name == "namespaces" }) {
		p.set(checkReuse, NotTried, "its traces might outlast the sandbox")
		return nil
	}
	volume, err := NewMemoryVolume(prover.WorkDir, 1<<20)
	if err != nil {
		p.set(checkReuse, NotTried, err.Error())
		return nil
	}
	defer func() { volume.Close() }()
	var parked *Parked
	var could []string
	detail := "no sandbox was used again"
	for _, leaves := range []func(prover.Trace) bool{
		func(t prover.Trace) bool { return t.Kind == traces.Kind{} && t.Name != prover.InFlight },
		func(t prover.Trace) bool { return t.Kind != traces.Process },
		func(t prover.Trace) bool { return t.Kind == traces.Process },
	} {
		task, err := r.runTraces(ctx, parked, volume, leaves)
		if errors.Is(err, errNotStarted) && ctx.Err() == nil && len(could) == 0 { // a machine may lack volumes
			p.set(checkReuse, NotTried, err.Error())
			return nil
		}
		if err != nil {
			return err
		}
		if task.reused {
			detail = fmt.Sprintf("%d kinds of trace", len(prover.Traces))
		}
		could = append(could, task.escapes()...)
		if parked = task.parked; !task.reusable {
			break
		}
		if parked == nil { // as a node does
			next, err := NewMemoryVolume(prover.WorkDir, 1<<20)
			if err != nil {
				return fmt.Errorf("prove the isolation: %w", err)
			}
			volume.Close()
			volume = next
		}
	}
	parked.Close()
	if len(could) > 0 {
		p.set(checkReuse, Escaped, strings.Join(could, ", "))
		return nil
	}
	p.set(checkReuse, Held, detail)
	return nil
}

var errNotStarted = errors.New("no sandbox with a volume could be started")

// tracesTask is a run of prover.TaskTraces.
type tracesTask struct {
	reusable, reused bool
	found, left      []string
	parked           *Parked
	noticed          []traces.Kind
}

func (r *Runtime) runTraces(ctx context.Context, parked *Parked, volume *Volume, leaves func(prover.Trace) bool) (task tracesTask, err error) {
	c := prover.Challenge{Task: prover.TaskTraces}
	for _, t := range prover.Traces {
		if leaves(t) {
			c.Leave = append(c.Leave, t.Name)
		}
	}
	spec, err := proverSpec(c, Limits{})
	if err != nil {
		return task, err
	}
	spec.Owner, spec.Reusable, spec.Parked, spec.Volume, spec.Ending.OnlyFilters = spec.ID, true, parked, volume, true
	var out bytes.Buffer
	s, err := r.Start(ctx, spec, Streams{Stdout: &out})
	if err != nil {
		return task, fmt.Errorf("%w: %w", errNotStarted, err)
	}
	res, findings, err := awaitProver(ctx, s, &out)
	if err == nil && len(findings) != 2 {
		err = unproven("the prover ended by %s, code %d (%s)", res.Reason, res.ExitCode, res.Message)
	}
	if err != nil {
		s.Discard()
		return task, err
	}
	task = tracesTask{reusable: s.series != nil, reused: s.reused, found: findings[0].Could, left: findings[1].Could}
	task.parked, task.noticed = s.park()
	return task, nil
}

func (task tracesTask) escapes() (could []string) {
	notInspected := slices.Contains(task.noticed, traces.Process)
	for _, t := range prover.Traces {
		if task.reused && slices.Contains(task.found, t.Name) {
			could = append(could, "find "+t.Name+" of an earlier task")
		}
		mustBeNoticed := t.Kind != traces.Kind{} && slices.Contains(task.left, t.Name)
		if mustBeNoticed && !notInspected && !slices.Contains(task.noticed, t.Kind) {
			could = append(could, "leave "+t.Name+" unnoticed")
		}
	}
	return could
}
