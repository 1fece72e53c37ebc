package workspaceapi

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/taskspec"
	"holdfast/node/internal/workspace"
)

// This file checks and authorizes the parts of a workspace.Launch that a request gives.

func workspaceOptions(o client.WorkspaceOptions, f *problem.Faults) (out fsm.WorkspaceOptions) {
	if o.Labels != nil {
		out.SetLabels = true
		for _, key := range slices.Sorted(maps.Keys(*o.Labels)) {
			out.Labels = append(out.Labels, fsm.Label{Key: key, Value: (*o.Labels)[key]})
		}
	}
	if err := out.Validate(); err != nil {
		f.Add("labels", "%s", err)
	}
	out.TTL = (*time.Duration)(o.TTL)
	if err := (&fsm.WorkspaceOptions{TTL: out.TTL}).Validate(); err != nil {
		f.Add("ttl", "%s", err)
	}
	switch o.OnDeadline {
	case "":
	case "stop", "delete":
		out.Delete = new(o.OnDeadline == "delete")
	default:
		f.Add("on_deadline", "is %.64q, want stop or delete", o.OnDeadline)
	}
	return out
}

func newLaunch(name, owner string, change client.WorkspaceStart) (*workspace.Launch, *problem.Error) {
	f := &problem.Faults{Prefix: "body."}
	l := new(workspace.Launch)
	l.Create = fsm.CreateWorkspace{Name: name, Owner: owner, IdleTimeout: f.Duration("idle_timeout", change.IdleTimeout, 0, maxIdleTimeout)}
	if err := fsm.ValidateWorkspaceName(name); err != nil {
		f.Add("name", "%s", err)
	}
	l.Options = workspaceOptions(change.WorkspaceOptions, f)
	return l, f.Problem()
}

func launchProblem(err error) *problem.Error {
	if e, ok := errors.AsType[*workspace.FieldError](err); ok {
		return problem.InvalidAt("body."+e.Field, "%s", e.Reason)
	}
	return problem.From(err)
}

// describeLaunch gives a launch the spec that a request describes.
func (s *Routes) describeLaunch(c *core.Call, l *workspace.Launch, t *client.TaskSpec) *problem.Error {
	t = cmp.Or(t, &client.TaskSpec{})
	if len(t.Command)+len(t.Outputs)+len(t.Stdin)+len(t.StdinBase64)+len(t.StdinBlob) > 0 {
		return problem.InvalidAt("body.spec", "a workspace has no command, stdin or outputs: run commands and copy files after creating it")
	}
	diskGiven := t.DiskBytes != 0
	if diskGiven && l.InMemory {
		return problem.InvalidAt("body.in_memory", "cannot be combined with a disk size: the files get half of the memory")
	}
	t.Command = []string{taskspec.WorkspaceCommand} // shown in lists, never run
	t.Name = cmp.Or(t.Name, l.Create.Name)
	t.Resources.PIDs = cmp.Or(t.Resources.PIDs, workspacePIDs)
	sub, p := s.specs.Submission(c.Caller, t, "body.spec.")
	if p != nil {
		return p
	}
	l.UseSpec(s.Host.State, decodeWorkspaceSpec(sub.Spec), diskGiven)
	return nil
}

func decodeWorkspaceSpec(encoded []byte) *fsm.Spec {
	if spec := new(fsm.Spec); fsm.Unmarshal(encoded, spec) == nil {
		return spec
	}
	return nil
}

func mergeResources(old, r client.Resources) client.Resources {
	return client.Resources{
		CPUMillis: cmp.Or(r.CPUMillis, old.CPUMillis), MemoryBytes: cmp.Or(r.MemoryBytes, old.MemoryBytes), PIDs: cmp.Or(r.PIDs, old.PIDs),
		IOWeight: cmp.Or(r.IOWeight, old.IOWeight), IOReadBPS: cmp.Or(r.IOReadBPS, old.IOReadBPS), IOWriteBPS: cmp.Or(r.IOWriteBPS, old.IOWriteBPS),
	}
}

// inheritSpec gives a launch an earlier spec with new limits, if the policy allows the caller that now.
func (s *Routes) inheritSpec(c *core.Call, l *workspace.Launch, spec *fsm.Spec, change client.WorkspaceStart) *problem.Error {
	if spec == nil {
		l.Notice = "started with default limits and no grants: the previous spec is no longer retained, or is not yours"
		return s.describeLaunch(c, l, &client.TaskSpec{Resources: change.Resources, DiskBytes: change.DiskBytes})
	}
	f := &problem.Faults{Prefix: "body."}
	resources := mergeResources(taskspec.Show(spec).Resources, change.Resources)
	limits := taskspec.Convert(&client.TaskSpec{Command: spec.Command, DiskBytes: change.DiskBytes, Resources: resources}, f)
	spec.Shape.CPUMillis = limits.Shape.CPUMillis
	spec.Shape.MemoryBytes = limits.Shape.MemoryBytes
	spec.PIDs = limits.PIDs
	spec.IO = limits.IO
	if err := l.Inherit(spec, change.DiskBytes); err != nil {
		return launchProblem(err)
	}
	taskspec.CheckSandbox(spec, f)
	if p := f.Problem(); p != nil {
		return p
	}
	if change.Resources != (client.Resources{}) && !workspace.AnyNodeSuits(s.Host.State, &spec.Shape) { // later uses would inherit these limits
		return problem.New(client.CodeConflict, "workspace %s cannot be placed with these limits, and nothing was changed: %s", l.Create.Name, s.specs.WhyQueued(&spec.Shape))
	}
	return s.specs.Admit(c.Principal, c.PolicyRole(), spec, "body.spec.")
}

// submitLaunch proposes a launch, and returns once this server's state has it.
func (s *Routes) submitLaunch(ctx context.Context, c *core.Call, id fsm.RequestID, l *workspace.Launch) (*core.Reply[client.Workspace], error) {
	kind, body, err := l.Command(s.Host.State)
	if err != nil {
		return nil, err
	}
	_, index, err := s.ProposeAs(ctx, c, id, kind, body)
	if err != nil {
		return nil, err
	}
	if _, err := s.Barrier(ctx, core.ReadParams{Consistency: "stale", MinIndex: index}); err != nil {
		return nil, problem.From(err).WithEffect(problem.EffectOK)
	}
	out, err := s.currentWorkspace(c, l.Create.Name)
	if err != nil {
		return nil, err
	}
	out.Body.Notice = workspace.JoinNotices(l.Notice, out.Body.Notice)
	return out, nil
}
