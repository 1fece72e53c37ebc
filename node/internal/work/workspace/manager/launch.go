package manager

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/pools"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/waiting"
	"holdfast/node/internal/work/workspace"
)

const (
	// MaxIdleTimeout is the longest that a workspace may run unused.
	MaxIdleTimeout = 30 * 24 * time.Hour

	defaultSpecNotice = "started with default limits and no grants: the previous spec is no longer retained, or is not yours"
)

// Fork saves a workspace, and starts another from that save.
func (m *Manager) Fork(ctx context.Context, c *Request, name string, req client.WorkspaceFork) (*client.Workspace, error) {
	l, p := newLaunch(req.Name, c.Principal, req.WorkspaceStart)
	if p != nil {
		return nil, p
	}
	*c.Target = c.Namespace + "/" + name + " to " + req.Name
	if err := m.Host.Pipeline.Check(c.Caller, "create-workspace", workspace.Resource(fsm.Workspace{Namespace: c.Namespace, Name: req.Name, Owner: c.Principal})); err != nil {
		return nil, err
	}
	source, omitted, err := m.savedWithMemory(ctx, c, name, !req.FilesOnly)
	if err != nil {
		return nil, err
	}
	l.Notice = workcopy.JoinNotices(omitted.Message, workspace.RolledBackSourceNotice(source))
	spec := l.Fork(source)
	l.Losses = lossesOfCopy(ctx, source, req.FilesOnly)
	m.limitMemory(c, l, workspace.Resource(source.Workspace), req.FilesOnly)
	if req.NoVolumes {
		leaveOutVolumes(l, spec)
	}
	if p := m.inheritSpec(c, l, spec, req.WorkspaceStart); p != nil {
		return nil, p
	}
	id, err := c.ChangeID(c.Key, c.Body)
	if err != nil {
		return nil, err
	}
	return m.submitNew(ctx, c, id, l, nil)
}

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
	out.AutoResume = o.AutoResume
	if err := workspace.CheckOnLoss(o.OnLoss); err != nil {
		f.Add("on_loss", "%s", err)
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
	l.Create = fsm.CreateWorkspace{Name: name, Owner: owner, IdleTimeout: f.Duration("idle_timeout", change.IdleTimeout, 0, MaxIdleTimeout)}
	if err := fsm.ValidateWorkspaceName(name); err != nil {
		f.Add("name", "%s", err)
	}
	l.Options = workspaceOptions(change.WorkspaceOptions, f)
	l.OnLoss = workspace.OnLoss(change.OnLoss)
	return l, f.Problem()
}

func launchProblem(err error) *problem.Error {
	if e, ok := errors.AsType[*workspace.FieldError](err); ok {
		return problem.InvalidAt("body."+e.Field, "%s", e.Reason)
	}
	return problem.From(err)
}

// describeLaunch gives a launch the spec that a request describes.
func (m *Manager) describeLaunch(c *Request, l *workspace.Launch, t *client.TaskSpec) *problem.Error {
	t = cmp.Or(t, &client.TaskSpec{})
	if len(t.Command)+len(t.Outputs)+len(t.Stdin)+len(t.StdinBase64)+len(t.StdinBlob) > 0 || t.StdinWithheld {
		return problem.InvalidAt("body.spec", "a workspace has no command, stdin or outputs: run commands and copy files after creating it")
	}
	if t.AwaitBackground {
		return problem.InvalidAt("body.spec.await_background", "is only for tasks: a workspace keeps its background processes")
	}
	if t.KillBackground {
		return problem.InvalidAt("body.spec.kill_background", "is only for tasks: a workspace keeps its background processes")
	}
	if t.HostAccount {
		return problem.InvalidAt("body.spec.host_account", "is only for tasks: others can be given a workspace, its forks and its saves")
	}
	if t.Gang != 0 {
		return problem.InvalidAt("body.spec.gang", "is only for tasks: a workspace is one sandbox")
	}
	if t.Preemptible {
		return problem.InvalidAt("body.spec.preemptible", "is only for tasks: a workspace has no command to run again")
	}
	if p := checkOnLoss(t.Env[workspace.OnLossVariable], "body.spec.env."+workspace.OnLossVariable); p != nil {
		return p
	}
	if t.FilesFrom != "" {
		return problem.InvalidAt("body.spec.files_from", "is only for tasks: give a workspace from, from_save or template")
	}
	diskGiven := t.DiskBytes != 0
	if diskGiven && l.InMemory {
		return problem.InvalidAt("body.in_memory", "cannot be combined with a disk size: the files get half of the memory")
	}
	t.Command = []string{taskspec.WorkspaceCommand} // shown in lists, never run
	t.Name = cmp.Or(t.Name, l.Create.Name)
	t.Resources.PIDs = cmp.Or(t.Resources.PIDs, int(taskspec.DefaultPIDs(t.Resources)))
	sub, p := m.Specs.WorkspaceSubmission(c.Caller, t, l.SourceImage, "body.spec.")
	if p != nil {
		return p
	}
	l.UseSpec(decodeWorkspaceSpec(sub.Spec), diskGiven)
	if l.InMemory { // the submission has counted on a disk
		inMemory := *l.Spec
		inMemory.Workspace, inMemory.DiskBytes = taskspec.WorkspaceCommand, 0
		_, p = m.Specs.TallyInputs(&inMemory, "body.spec.")
	}
	return p
}

func decodeWorkspaceSpec(encoded []byte) *fsm.Spec {
	if spec := new(fsm.Spec); fsm.Unmarshal(encoded, spec) == nil {
		return spec
	}
	return nil
}

func mergeResources(old, r client.Resources) client.Resources {
	return client.Resources{
		MaxCPUMillis: cmp.Or(r.MaxCPUMillis, taskspec.InheritedMaxCPU(old, r)),
		CPUMillis:    cmp.Or(r.CPUMillis, old.CPUMillis), MemoryBytes: cmp.Or(r.MemoryBytes, old.MemoryBytes), PIDs: cmp.Or(r.PIDs, old.PIDs),
		IOWeight: cmp.Or(r.IOWeight, old.IOWeight), IOReadBPS: cmp.Or(r.IOReadBPS, old.IOReadBPS), IOWriteBPS: cmp.Or(r.IOWriteBPS, old.IOWriteBPS),
	}
}

// mergeDevices leaves out the kinds that a change gives up. A number of GPUs replaces their models too.
func mergeDevices(old, change client.Devices) client.Devices {
	merged := client.Devices{}
	maps.Copy(merged, old)
	change = taskspec.WithGPUsOfModels(change)
	if _, hasGPUs := change[client.GPU]; hasGPUs {
		maps.DeleteFunc(merged, func(kind string, _ int64) bool { return fsm.IsGPUModel(kind) })
	}
	maps.Copy(merged, change)
	maps.DeleteFunc(merged, func(_ string, units int64) bool { return units == 0 })
	return merged
}

// inheritSpec gives a launch an earlier spec with new limits, if the policy allows the caller that now.
func (m *Manager) inheritSpec(c *Request, l *workspace.Launch, spec *fsm.Spec, change client.WorkspaceStart) *problem.Error {
	if spec == nil {
		l.Notice = defaultSpecNotice
		return m.describeLaunch(c, l, &client.TaskSpec{Resources: change.Resources, DiskBytes: change.DiskBytes, Devices: change.Devices.Get()})
	}
	if p := m.checkProcessesFit(c.Namespace, l, spec, change.Resources.MemoryBytes); p != nil {
		return p
	}
	f := &problem.Faults{Prefix: "body."}
	fsm.ApplyCaps(m.Host.State, spec)
	resources := mergeResources(taskspec.Show(spec).Resources, change.Resources)
	devices := mergeDevices(display.Devices(spec.Shape.Devices), change.Devices.Get())
	limits := taskspec.Convert(&client.TaskSpec{Command: spec.Command, DiskBytes: change.DiskBytes, Resources: resources, Devices: devices}, f)
	gainsDevices := spec.Shape.Devices.Lacks(limits.Shape.Devices) != ""
	spec.Shape.Devices = limits.Shape.Devices
	spec.Shape.CPUMillis = limits.Shape.CPUMillis
	spec.Shape.MemoryBytes = limits.Shape.MemoryBytes
	spec.MaxCPUMillis = limits.MaxCPUMillis
	spec.PIDs = limits.PIDs
	spec.IO = limits.IO
	if err := l.Inherit(spec, change.DiskBytes); err != nil {
		return launchProblem(err)
	}
	taskspec.CheckSandbox(spec, f)
	if p := f.Problem(); p != nil {
		return p
	}
	mayFit := change.Resources == (client.Resources{}) && (!gainsDevices || pools.MayStart(m.Host.State, &spec.Shape))
	if !mayFit && !workspace.AnyNodeSuits(m.Host.State, &spec.Shape) { // later uses would inherit these limits
		return problem.New(client.CodeConflict, "workspace %s cannot be placed with these limits, and nothing was changed: %s", l.Create.Name, waiting.ForShape(m.Host.State, &spec.Shape))
	}
	return m.Specs.Admit(c.Caller, spec, "body.spec.")
}

// submitLaunch proposes a launch, and returns once this server's state has it.
func (m *Manager) submitLaunch(ctx context.Context, c *Request, id fsm.RequestID, l *workspace.Launch) (*client.Workspace, error) {
	cmd, err := l.Command(m.Host.State)
	if err != nil {
		return nil, err
	}
	index, err := c.Propose(ctx, id, fsm.CmdStartWorkspace, cmd)
	if err != nil {
		return nil, err
	}
	if err := m.AwaitIndex(ctx, index); err != nil {
		return nil, problem.From(err).WithEffect(problem.EffectOK)
	}
	out, err := m.currentWorkspace(c, l.Create.Name)
	if err != nil {
		return nil, err
	}
	out.Notice = workcopy.JoinNotices(l.Notice, out.Notice)
	return out, nil
}

// limitMemory keeps a source's processes from a launch that does not want them, or may not have them.
func (m *Manager) limitMemory(c *Request, l *workspace.Launch, source pipeline.Resource, filesOnly bool) {
	if filesOnly {
		l.Memory = ""
	}
	if l.Memory != "" && !m.mayUseMemory(c, source) {
		l.Memory = ""
		l.Notice = workcopy.JoinNotices(l.Notice, "it starts without the saved processes, which only those may get who may run commands in their workspace")
	}
}

// checkProcessesFit refuses a restart with a lower memory limit that would cost the saved processes.
func (m *Manager) checkProcessesFit(namespace string, l *workspace.Launch, earlier *fsm.Spec, limitBytes int64) *problem.Error {
	size := m.memorySize(namespace, l.Memory)
	lowered := limitBytes > 0 && uint64(limitBytes) < earlier.Shape.MemoryBytes
	if l.Create.Replaces == 0 || !lowered || size <= limitBytes {
		return nil
	}
	return problem.New(client.CodeConflict, "the saved processes of workspace %s take %d MiB, and nothing was changed: give it more memory, or end them with --files-only (files_only)",
		l.Create.Name, size>>20+1)
}
