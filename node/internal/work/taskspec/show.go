package taskspec

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/display"
)

// ShowTask turns the state's task into the API's, as a caller may see it. withSpec includes the spec.
func ShowTask(c *pipeline.Caller, v *fsm.TaskView, withSpec bool) (*client.Task, error) {
	var spec fsm.Spec
	// A field of a newer release must not hide the task, or the page that it is on.
	if err := fsm.Unmarshal(v.SpecBytes, &spec); err != nil && !errors.As(err, new(*cbor.UnknownFieldError)) {
		return nil, fmt.Errorf("decode the spec of task %s: %w", v.ID, err)
	}
	t := &client.Task{
		ID: v.ID.String(), State: display.Name(display.StateNames, v.State), Name: spec.Name, Namespace: display.NamespaceOf(v), Owner: v.Owner,
		Attempt: int(v.Attempt), Failures: int(v.Failures), Lost: int(v.Lost), Node: string(v.Node), SubmittedAt: display.Time(v.SubmittedAt),
		StartedAt: display.OptionalTime(v.StartedAt), FinishedAt: display.OptionalTime(v.FinishedAt), RetryAt: display.OptionalTime(v.RetryAt),
		Result: ResultOf(v), Index: v.Index, Workspace: spec.Workspace, Members: MembersOf(v), MemberOf: memberOf(v),
	}
	showJob(&spec, t)
	display.AddPreemptions(&t.Preemptions, v.Preemptions)
	if withSpec {
		t.Spec = ShowTo(c, v.Owner, &spec)
	}
	return t, nil
}

func expiredWaitingFor(v *fsm.TaskView) string {
	if v.State != fsm.Expired {
		return ""
	}
	return v.Postponed()
}

// ResultOf is the end of the latest attempt, or of a task that ended without
// one. While an attempt runs, the end of the one before is not its result.
// It has no tail: see AddTail.
func ResultOf(v *fsm.TaskView) *client.TaskResult {
	result := lastResult(v)
	explainFatalLoss(v, result)
	return result
}

func lastResult(v *fsm.TaskView) *client.TaskResult {
	r := v.Result
	switch {
	case v.State == fsm.Running:
		return nil
	case v.State.Terminal() && (r == nil || r.Reason != v.EndReason):
		return &client.TaskResult{Reason: display.Name(display.ReasonNames, v.EndReason), Message: expiredWaitingFor(v)}
	case r == nil:
		return nil
	}
	t := &client.TaskResult{
		Reason: display.Name(display.ReasonNames, r.Reason), Signal: r.Signal, Message: r.Message,
		Usage:       client.Usage{CPUSeconds: r.CPUTime.Seconds(), WallSeconds: r.WallTime.Seconds(), MemoryPeakBytes: int64(r.MemoryPeakBytes)},
		StdoutBytes: r.StdoutBytes, StderrBytes: r.StderrBytes, Truncated: r.Truncated, Weaker: r.Weaker, NotEnforced: r.NotEnforced,
	}
	t.Usage.MemoryCacheBytes = int64(r.MemoryCacheBytes)
	t.Devices = r.Devices
	t.TruncatedByNode = r.Reached&fsm.ReachedNodeOutput != 0
	t.StdoutIncomplete = stdoutIncomplete(v)
	t.OutOfSpace = r.Reached&fsm.ReachedSpace != 0
	showVolumeUses(r.Volumes, t)
	for _, host := range r.Egress {
		t.Egress = append(t.Egress, client.HostTraffic(host))
	}
	if r.Reason == fsm.EndExit {
		code := int(r.ExitCode)
		t.ExitCode = &code
	}
	return t
}

// AddTail gives a shown task the end of its output, unless withheld says why its reader may not have that.
func AddTail(v *fsm.TaskView, t *client.Task, withheld func() string) {
	isOfAnAttempt := t.Result != nil && v.Result != nil && (!v.State.Terminal() || v.Result.Reason == v.EndReason)
	if !isOfAnAttempt || len(v.Result.Tail) == 0 {
		return
	}
	t.Result.TailWithheld = withheld()
	if t.Result.TailWithheld == "" {
		t.Result.Tail = strings.ToValidUTF8(string(v.Result.Tail), string(utf8.RuneError))
	}
}

// stdoutIncomplete reports whether a task's stdout was cut without its submitter's consent.
func stdoutIncomplete(v *fsm.TaskView) bool {
	if !v.Result.Truncated || v.Result.Reached&fsm.ReachedOnlyStderr != 0 {
		return false
	}
	var spec fsm.Spec
	err := fsm.Unmarshal(v.SpecBytes, &spec)
	return err != nil || spec.OnOutputLimit != fsm.OutputTruncate
}

// Show turns the state's spec back into the API's, with every default
// spelled out: it says what the task gets. A response needs ShowTo.
func Show(s *fsm.Spec) *client.TaskSpec {
	priority := int(s.Shape.Priority)
	t := &client.TaskSpec{
		Name: s.Name, Command: s.Command, WorkDir: s.WorkDir,
		Resources: client.Resources{CPUMillis: int(s.Shape.CPUMillis), MemoryBytes: int64(s.Shape.MemoryBytes), PIDs: int(s.PIDs)},
		Priority:  &priority, Abilities: s.Shape.Abilities,
		Placement: display.Name(display.PlacementNames, s.Shape.Placement), OnLost: showOnLost(&s.Shape),
		Timeouts: client.Timeouts{
			Queue: client.Duration(s.Shape.QueueTimeout), Run: client.Duration(s.Shape.RunTimeout), Grace: client.Duration(s.KillGrace),
			CPU: client.Duration(s.CPUTimeLimit),
		},
		Retry:       client.Retry{Limit: int(s.Shape.RetryLimit), Backoff: client.Duration(s.Shape.RetryBackoff)},
		OutputLimit: s.OutputLimitBytes, OnOutputLimit: display.Name(display.OutputNames, s.OnOutputLimit),
	}
	if s.IO != nil {
		t.Resources.IOWeight, t.Resources.IOReadBPS, t.Resources.IOWriteBPS = int(s.IO.Weight), s.IO.ReadBPS, s.IO.WriteBPS
	}
	t.Network = display.Name(display.NetworkNames, s.Network)
	for _, x := range s.Secrets { // whoever may read tasks must not read these
		t.Secrets = append(t.Secrets, client.Secret{Name: x.Name})
	}
	if s.Scratch != nil {
		t.Scratch = &client.Scratch{Target: s.Scratch.Target, Bytes: s.Scratch.Bytes, Inodes: int(s.Scratch.Inodes), Keep: s.Scratch.Keep}
	}
	if utf8.Valid(s.Stdin) {
		t.Stdin = string(s.Stdin)
	} else {
		t.StdinBase64 = s.Stdin
	}
	if len(s.Env) > 0 {
		t.Env = make(map[string]string, len(s.Env))
		for _, kv := range s.Env {
			k, v, _ := strings.Cut(kv, "=")
			t.Env[k] = v
		}
	}
	for _, m := range s.Mounts {
		t.Mounts = append(t.Mounts, client.Mount{Source: m.Source, Target: m.Target, Writable: m.Writable})
	}
	if len(s.Shape.Labels) > 0 {
		t.Labels = display.Labels(s.Shape.Labels)
	}
	for _, c := range s.Shape.Constraints {
		if c.Op == fsm.AnyExists {
			continue // see showSlurm
		}
		t.Constraints = append(t.Constraints, client.Constraint{Key: c.Key, Op: display.Name(display.OperatorNames, c.Op), Values: c.Values})
	}
	showSpecFields(s, t)
	return t
}

// showJob adds to a task the job that created it, if any.
func showJob(spec *fsm.Spec, t *client.Task) {
	if e := spec.Element; e != nil {
		if t.Job = spec.Shape.Step.Job.String(); e.ArraySize > 0 {
			t.ArrayIndex = &e.Index
		}
	}
}
