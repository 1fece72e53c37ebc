package manager

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/taskspec"
	"holdfast/sandbox"
)

const (
	maxServedPorts = 16
	// defaultReadyTimeout lets a model server load its weights, and still ends a job whose check can never pass.
	defaultReadyTimeout = 30 * time.Minute
)

// planServices marks the services of a plan that has its specs, and links their users to them.
func planServices(job *client.JobSpec, plan *fsm.JobPlan, prefix string) *problem.Error {
	f := &problem.Faults{}
	for i := range job.Steps {
		f.Prefix = fmt.Sprintf("%ssteps[%d].", prefix, i)
		step := &plan.Steps[i]
		if len(job.Steps[i].Services) > 0 {
			planUses(job, plan, i, f)
		}
		readiness := convertReadiness(&job.Steps[i], step, f)
		if readiness == nil && len(step.Uses) == 0 {
			continue
		}
		spec := step.Template()
		spec.Shape.StatelessServices = usesOnlyStateless(job, spec)
		if readiness != nil {
			makeService(spec, readiness)
		}
		sub, p := taskspec.Encode(spec)
		if p != nil {
			return p
		}
		step.Spec, step.Serves = sub.Spec, readiness != nil
	}
	return f.Problem()
}

func makeService(spec *fsm.Spec, readiness *fsm.Readiness) {
	spec.Readiness, spec.Shape.Service = readiness, true
	spec.Shape.Gang.EndsWithFirst = spec.Shape.Gang.Size > 0 // the end of its users stops member 0
	if spec.Shape.LostAfter == 0 {                           // or else a few seconds without a network would fail the job
		spec.Shape.MinLostAfter = max(spec.Shape.MinLostAfter, fsm.WorkspaceLostAfter)
	}
}

// usesOnlyStateless is false for a spec without services. Nothing is known of a workspace or a task.
func usesOnlyStateless(job *client.JobSpec, spec *fsm.Spec) bool {
	mayKeepState := func(s fsm.Service) bool { return !s.Step || !job.Steps[stepNamed(job, s.Target)].Stateless }
	return len(spec.Services) > 0 && !slices.ContainsFunc(spec.Services, mayKeepState)
}

// requireStatelessLevel refuses stateless while some node would not understand the specs of its users.
func (m *Manager) requireStatelessLevel(job *client.JobSpec) *problem.Error {
	if !slices.ContainsFunc(job.Steps, func(s client.StepSpec) bool { return s.Stateless }) {
		return nil
	}
	if r := m.Host.State.RequireLevel(fsm.ServiceStateLevel, "the step field stateless"); r.Code != fsm.OK {
		return problem.New(client.CodeConflict, "%s", r.Detail)
	}
	return nil
}

// followRestartedServices gives the steps that run again the present attempts of the tasks that they use as services.
// specs is as RerunJob.Specs, and is changed.
func (m *Manager) followRestartedServices(j *fsm.Job, rerun *fsm.Rerun, specs [][]byte) (warnings []string, _ *problem.Error) {
	for i, step := range j.Plan.Steps {
		if !rerun.Reopens(i) {
			continue
		}
		if specs[i] != nil {
			step.Spec = specs[i]
		}
		spec := step.Template()
		restarted := m.Specs.RebindServices(spec)
		if len(restarted) == 0 {
			continue
		}
		sub, p := taskspec.Encode(spec)
		if p != nil {
			return nil, p
		}
		specs[i] = sub.Spec
		for _, service := range restarted {
			warnings = append(warnings, fmt.Sprintf("task %s has restarted, so step %s now reaches another attempt of it, number %d, which may lack what was sent to the earlier one",
				service.Target, step.Name, service.Attempt))
		}
	}
	return slices.Compact(warnings), nil
}

// convertReadiness returns nil for a step that serves nothing.
func convertReadiness(step *client.StepSpec, plan *fsm.StepPlan, f *problem.Faults) *fsm.Readiness {
	switch {
	case len(step.Serves) == 0 && (len(step.Ready) > 0 || step.ReadyTimeout != 0 || step.Stateless):
		f.Add("serves", "is missing: ready, ready_timeout and stateless apply only to a step that serves ports")
		return nil
	case len(step.Serves) == 0:
		return nil
	case len(step.Serves) > maxServedPorts:
		f.Add("serves", "has %d ports, at most %d", len(step.Serves), maxServedPorts)
	case len(plan.Array) > 0 || plan.HasKeys():
		f.Add("serves", "cannot be combined with an array: a service is one task")
	case plan.Template().Network == fsm.NetworkNone:
		f.Add("network", "none cannot be combined with serves")
	case plan.Template().Resume:
		f.Add("resume", "cannot be combined with serves: each run of a service starts afresh, with all its users")
	case step.Reusable != nil && *step.Reusable:
		f.Add("reusable", "a service is never reused: set it on the steps that use it")
	}
	if len(step.Ready) > 0 && step.Ready[0] == "" || strings.Contains(strings.Join(step.Ready, ""), "\x00") {
		f.Add("ready", "must name a program, and have no NUL byte")
	}
	readiness := &fsm.Readiness{Command: step.Ready, Timeout: f.Duration("ready_timeout", step.ReadyTimeout, defaultReadyTimeout, fsm.MaxDuration)}
	for _, port := range step.Serves {
		switch {
		case port < 1 || port > math.MaxUint16:
			f.Add("serves", "has the port %d, want 1 to 65535", port)
		case port == sandbox.ProxyPort:
			f.Add("serves", "port %d is every sandbox's own proxy: let the server listen on another", port)
		default:
			readiness.Ports = append(readiness.Ports, uint16(port))
		}
	}
	return readiness
}

func planUses(job *client.JobSpec, plan *fsm.JobPlan, user int, f *problem.Faults) {
	step := &plan.Steps[user]
	spec := step.Template()
	for _, grant := range spec.Services {
		if !grant.Step {
			continue
		}
		service := stepNamed(job, grant.Target)
		needsEnd := slices.ContainsFunc(step.Needs, func(n fsm.Need) bool { return n.IsStep() && n.Step == service })
		volume := commonWrittenVolume(&spec.Shape, &plan.Steps[service].Template().Shape)
		switch {
		case service == user:
			f.Add("services", "%s is the step itself, which reaches its own ports as localhost", grant.Target)
		case !slices.Contains(job.Steps[service].Serves, int(grant.Port)):
			f.Add("services", "step %s does not serve port %d: add that to its serves", grant.Target, grant.Port)
		case needsEnd:
			f.Add("needs", "would wait for the end of %s, which ends only after this step: remove it, since services waits until that is ready", grant.Target)
		case volume != "":
			f.Add("volumes", "its service %s writes volume %s too, which has one writer at a time", grant.Target, volume)
		case !slices.Contains(step.Uses, service):
			step.Uses = append(step.Uses, service)
		}
	}
}

func commonWrittenVolume(a, b *fsm.Shape) string {
	for _, mount := range a.Volumes {
		same := func(other fsm.VolumeMount) bool { return other.Name == mount.Name && other.Mode == mount.Mode }
		if mount.Mode == fsm.VolumeReadWrite && slices.ContainsFunc(b.Volumes, same) {
			return mount.Name
		}
	}
	return ""
}

func stepNames(plan *fsm.JobPlan, steps []int) (names []string) {
	for _, step := range steps {
		names = append(names, plan.Steps[step].Name)
	}
	return names
}

// whyServicesWait returns nil unless a step without tasks waits for its services, or a service for its users.
func whyServicesWait(j *fsm.Job, step int) *client.WaitReason {
	if j.Steps[step].State != fsm.Queued {
		return nil
	}
	if unready := strings.Join(stepNames(&j.Plan, j.UnreadyServices(step)), ", "); unready != "" {
		return &client.WaitReason{Code: client.WaitNeeds, Subject: unready, Text: "it waits for the service " + unready + " to be ready"}
	}
	if j.Plan.Steps[step].Serves {
		users := strings.Join(stepNames(&j.Plan, j.Plan.UsersOf(step)), ", ")
		return &client.WaitReason{Code: client.WaitNeeds, Subject: users, Text: "it starts when a step that uses it can: " + users}
	}
	return nil
}

// showService adds what a step serves and uses.
func showService(j *fsm.Job, step int, spec *fsm.Spec, out *client.JobStep) {
	out.Uses = stepNames(&j.Plan, j.Plan.Steps[step].Uses)
	if spec.Readiness == nil {
		return
	}
	for _, port := range spec.Readiness.Ports {
		out.Serves = append(out.Serves, int(port))
	}
	switch p := &j.Steps[step]; {
	case p.State == fsm.Failed && p.Service.Attempt != 0:
		out.Reason += fmt.Sprintf("; 'holdfast job retry %s' runs the service and all its users again", j.ID)
	case p.State.Terminal():
	case p.Service.Stopping:
		out.Reason = "it is stopping, because the steps that use it have ended"
	case p.Service.Attempt != 0:
		out.Reason = "it is ready, and serves " + strings.Join(stepNames(&j.Plan, j.Plan.UsersOf(step)), ", ")
	}
}

// awaitsReadiness reports whether a step is a service that has a task, and no instance yet.
func awaitsReadiness(j *fsm.Job, step int) bool {
	return j.Plan.Steps[step].Serves && j.Steps[step].Active > 0 && j.Steps[step].Service.Attempt == 0
}

// wasSpared reports whether a step is a service that did not have to run. Its task is left out of the counts.
func wasSpared(p *fsm.StepProgress) bool { return p.State == fsm.Succeeded && p.Succeeded == 0 }

// serviceDifference says why a reusable step cannot keep what it got from the earlier job's services, or returns "".
func (c *comparison) serviceDifference(ctx context.Context, step int) (string, error) {
	for _, service := range c.plan.ServicesOf(step) {
		now := &c.plan.Steps[service]
		from := stepOfJob(c.earlier, now.Name)
		if from < 0 {
			return "its service " + now.Name + " is new", nil
		}
		earlier := &c.earlier.Plan.Steps[from]
		spec, before := now.Template(), earlier.Template()
		if len(spec.Outputs) > 0 {
			return "its service " + now.Name + " has outputs, which depend on all its users", nil
		}
		if err := c.content.adoptEqualTrees(ctx, spec, before); err != nil {
			return "", err
		}
		spec.Readiness, before.Readiness = nil, nil
		newVolume := slices.ContainsFunc(readOnlyVolumes(c.view, spec), func(v fsm.Volume) bool { return max(v.CreatedAt, v.UpdatedAt) > c.earlier.SubmittedAt })
		sameNeeds := slices.Equal(c.dependencies(c.plan, now), c.dependencies(&c.earlier.Plan, earlier))
		if newVolume || !sameNeeds || workDifference(work(spec), work(before)) != "" {
			return "its service " + now.Name + " has changed", nil
		}
	}
	return "", nil
}

// repeatedForServices warns of the successes that a retry gives up with a service's instance.
func repeatedForServices(j *fsm.Job, rerun *fsm.Rerun, req *client.JobRerun) (warnings []string) {
	for i, step := range j.Plan.Steps {
		repeated := j.Steps[i].Succeeded - rerun.Kept(i)
		if len(step.Uses) > 0 && !step.Serves && !req.All && repeated > 0 {
			warnings = append(warnings, fmt.Sprintf("%d task(s) of step %s had succeeded, and run again because its service %s starts afresh",
				repeated, step.Name, j.Plan.Steps[step.Uses[0]].Name))
		}
	}
	return warnings
}
