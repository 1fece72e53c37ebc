package taskspec

import (
	"cmp"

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
	// FindSave looks up a spec's files_from for a caller. It is nil without workspaces.
	FindSave func(c *pipeline.Caller, from string) (FoundSave, error)
}

// Submission checks a spec that a principal submits, and encodes it for the
// state. Prefix says where the spec stands in the request, as in "body.".
func (s *Admitter) Submission(c *pipeline.Caller, t *client.TaskSpec, prefix string) (fsm.Submission, *problem.Error) {
	spec, p := s.newSpec(c, t, prefix)
	if p != nil {
		return fsm.Submission{}, p
	}
	if p := s.LimitTimeout(&spec, prefix); p != nil {
		return fsm.Submission{}, p
	}
	return Encode(&spec)
}

// WorkspaceSubmission is Submission for a workspace, to which the namespace's longest timeout does not apply.
func (s *Admitter) WorkspaceSubmission(c *pipeline.Caller, t *client.TaskSpec, prefix string) (fsm.Submission, *problem.Error) {
	spec, p := s.newSpec(c, t, prefix)
	if p != nil {
		return fsm.Submission{}, p
	}
	return Encode(&spec)
}

func (s *Admitter) newSpec(c *pipeline.Caller, t *client.TaskSpec, prefix string) (fsm.Spec, *problem.Error) {
	f := &problem.Faults{Prefix: prefix}
	spec := Convert(t, f)
	spec.Shape.Namespace = fsm.ShapeNamespace(c.Namespace)
	CheckSandbox(&spec, f)
	if p := f.Problem(); p != nil {
		return spec, p
	}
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
	if spec.Shape.Placement == fsm.Auto && s.RequireLevel(fsm.PackingLevel, "").Code != fsm.OK {
		spec.Shape.Placement = fsm.Spread // the default of older nodes, which know no other
	}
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
	if p := s.admitJobSocket(c, spec); p != nil {
		return p
	}
	if p := s.admitDigests(c, spec); p != nil {
		return p
	}
	if p := s.admitSave(c, spec, prefix); p != nil {
		return p
	}
	if p := s.AdmitVolumes(c, spec, prefix); p != nil {
		return p
	}
	if p := s.bindCredentials(spec, prefix); p != nil {
		return p
	}
	if p := s.locateImage(principal, spec, prefix); p != nil {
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
		e.Message = cmp.Or(s.whyNotOffered(e.Location), e.Message)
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
