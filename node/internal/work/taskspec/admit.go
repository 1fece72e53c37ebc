package taskspec

import (
	"cmp"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

// Grants is the policy that decides what specs may ask for.
type Grants interface {
	// Check names what a principal may not grant, by the places in the spec.
	Check(principal string, role fsm.Role, spec *fsm.Spec) []client.ProblemField
}

// Admitter decides whether the cluster takes a spec from a caller.
type Admitter struct {
	Host   *feature.Host
	Grants Grants
	// RequireLevel is that of the state which will store the task.
	RequireLevel func(level uint32, what string) fsm.Result
	// Saves is nil without workspaces.
	Saves Saves
	// PartitionGrace returns the grace that a Slurm job's partition sets, or 0. It may be nil.
	PartitionGrace func(*fsm.State, *fsm.Shape) time.Duration
}

// Submission checks a spec that a principal submits, and encodes it for the
// state. Prefix says where the spec stands in the request, as in "body.".
func (s *Admitter) Submission(c *pipeline.Caller, t *client.TaskSpec, prefix string) (fsm.Submission, *problem.Error) {
	return s.StepSubmission(c, t, prefix, nil)
}

// StepSubmission is Submission for a step of a job. The names of its steps hide other targets of services.
func (s *Admitter) StepSubmission(c *pipeline.Caller, t *client.TaskSpec, prefix string, steps []client.StepSpec) (fsm.Submission, *problem.Error) {
	spec, p := s.taskSpec(c, t, prefix, steps)
	if p != nil {
		return fsm.Submission{}, p
	}
	if p := s.LimitTimeout(&spec, prefix); p != nil {
		return fsm.Submission{}, p
	}
	return Encode(&spec)
}

// WorkspaceSubmission is Submission for a workspace, to which the namespace's longest timeout does not apply.
// sourceImage, which may be nil, is that of the files that it starts from.
func (s *Admitter) WorkspaceSubmission(c *pipeline.Caller, t *client.TaskSpec, sourceImage *fsm.Image, prefix string) (fsm.Submission, *problem.Error) {
	spec, p := s.newSpec(c, t, FoundSave{Image: sourceImage}, prefix, nil)
	if p != nil {
		return fsm.Submission{}, p
	}
	return Encode(&spec)
}

func (s *Admitter) taskSpec(c *pipeline.Caller, t *client.TaskSpec, prefix string, steps []client.StepSpec) (fsm.Spec, *problem.Error) {
	if t.FilesFrom != "" {
		return s.SpecFromSave(c, *t, prefix, steps)
	}
	return s.newSpec(c, t, FoundSave{}, prefix, steps)
}

func (s *Admitter) newSpec(c *pipeline.Caller, t *client.TaskSpec, source FoundSave, prefix string, steps []client.StepSpec) (fsm.Spec, *problem.Error) {
	f := &problem.Faults{Prefix: prefix}
	spec := Convert(t, f)
	spec.Shape.Namespace = fsm.ShapeNamespace(c.Namespace)
	for i, service := range spec.Services {
		spec.Services[i].Step = slices.ContainsFunc(steps, func(step client.StepSpec) bool {
			isOnlyUser := step.Name == t.Name && len(step.Serves) == 0 // it may be named after what it uses
			return step.Name == service.Target && !isOnlyUser
		})
	}
	CheckSandbox(&spec, f)
	if p := f.Problem(); p != nil {
		return spec, p
	}
	s.pinSource(&spec, source)
	if p := s.Admit(c, &spec, prefix); p != nil {
		return spec, p
	}
	s.CompleteDefaults(t.Resources, &spec)
	return spec, nil
}

// Admit asks the policy for everything that a spec wants beyond the empty
// sandbox.
func (s *Admitter) Admit(c *pipeline.Caller, spec *fsm.Spec, prefix string) *problem.Error {
	principal := c.Principal
	if p := s.supported(spec); p != nil {
		return p
	}
	if p := admitGradeNamespace(c, spec); p != nil {
		return p
	}
	if p := s.admitHostAccount(c, spec, prefix); p != nil {
		return p
	}
	if p := admitChild(c.Task, spec, prefix); p != nil {
		return p
	}
	s.recordParentPaths(c.Task, spec)
	if p := s.admitJobSocket(c, spec); p != nil {
		return p
	}
	if p := s.admitDigests(c, spec); p != nil {
		return p
	}
	if p := s.AdmitVolumes(c, spec, prefix); p != nil {
		return p
	}
	if p := s.bindCredentials(spec, prefix); p != nil {
		return p
	}
	if p := s.admitServices(c, spec, prefix); p != nil {
		return p
	}
	if p := s.locateImage(c, spec, prefix); p != nil {
		return p
	}
	s.offerCredentialHelper(c, spec)
	refused := s.Grants.Check(principal, c.PolicyRole(), spec)
	if len(refused) == 0 {
		if p := s.AdmitURLs(c, spec, prefix); p != nil {
			return p
		}
		if p := s.admitOutputTo(c, spec, prefix); p != nil {
			return p
		}
		return s.admitSpecFields(principal, spec, prefix)
	}
	p := problem.New(client.CodeGrantDenied, client.SeeErrors)
	for _, e := range refused[:min(len(refused), problem.MaxFaults)] {
		e.Message = cmp.Or(s.whyNotOffered(e.Location), e.Message) + s.accountAdvice(c, spec, e.Location)
		e.Location = prefix + e.Location
		p.Errors = append(p.Errors, e)
	}
	return p
}

func Encode(spec *fsm.Spec) (fsm.Submission, *problem.Error) {
	raw, err := fsm.Marshal(*spec)
	if err != nil {
		return fsm.Submission{}, problem.From(err)
	}
	if len(raw) > fsm.MaxSpecBytes {
		return fsm.Submission{}, TooLarge(len(raw))
	}
	return fsm.Submission{Shape: spec.Shape, Spec: raw}, nil
}

func TooLarge(n int) *problem.Error {
	return problem.New(client.CodeTooLarge,
		"the spec is %d bytes including stdin (max %d): upload large input and use inputs or stdin_blob", n, fsm.MaxSpecBytes)
}
