package taskspec

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

const maxHidden = 8

func convertHostAccount(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	if !t.HostAccount {
		if len(t.Hide) > 0 {
			f.Add("hide", "has no effect without host_account")
		}
		return
	}
	if t.Runtime == client.RuntimeGVisor {
		f.Add("host_account", "needs the native runtime")
	}
	if len(t.Hide) > maxHidden {
		f.Add("hide", "has %d, at most %d", len(t.Hide), maxHidden)
		return
	}
	for i, dir := range t.Hide {
		absolute(f, fmt.Sprintf("hide[%d]", i), dir)
	}
	spec.RunAs = &fsm.RunAs{Hide: t.Hide}
}

func showHostAccount(spec *fsm.Spec, t *client.TaskSpec) {
	if spec.RunAs != nil {
		t.HostAccount, t.Hide = true, spec.RunAs.Hide
	}
}

// admitHostAccount gives a new spec its submitter's account. A stored one keeps the account
// that it has, whoever runs it again.
func (s *Admitter) admitHostAccount(c *pipeline.Caller, spec *fsm.Spec, prefix string) *problem.Error {
	as := spec.RunAs
	if as == nil {
		return nil
	}
	if as.Principal != "" {
		if why := s.Host.WhyUnbound(as); why != "" {
			return accountDenied(prefix, why+": submit it again")
		}
		return nil
	}
	account := s.Host.AccountOf(c.Principal)
	if account == nil {
		return accountDenied(prefix, whyNoAccount(c.Principal))
	}
	if why := s.Host.WhySuspended(c.Principal); why != "" {
		return accountDenied(prefix, why)
	}
	spec.RunAs = &fsm.RunAs{Principal: c.Principal, Account: *account, Hide: as.Hide}
	return nil
}

func accountDenied(prefix, why string) *problem.Error {
	p := problem.New(client.CodeGrantDenied, client.SeeErrors)
	p.Errors = []client.ProblemField{{Location: prefix + "host_account", Message: why}}
	return p
}

func whyNoAccount(principal string) string {
	switch kind, name, _ := strings.Cut(principal, ":"); kind {
	case "user":
		return fmt.Sprintf("%s has no host account: an admin can bind one with 'holdfast user update %[1]s --host-account NAME'", name)
	case "local":
		return "a node's socket has no host account: sign in as a user who has one, or start 'holdfast dev' with --host-account NAME"
	}
	return "an API token has no host account: sign in as a user who has one, or use a personal token of theirs"
}

// UsesHostAccount reports whether any step of a job runs as a host account.
func UsesHostAccount(plan *fsm.JobPlan) bool {
	return slices.ContainsFunc(plan.Steps, func(step fsm.StepPlan) bool { return step.Template().RunAs != nil })
}

// admitInnerMounts refuses a mount inside another while some nodes would fail its task.
func admitInnerMounts(s *Admitter, _ string, spec *fsm.Spec, _ string) *problem.Error {
	for _, inner := range spec.Mounts {
		if slices.ContainsFunc(spec.Mounts, func(outer fsm.Mount) bool { return strings.HasPrefix(inner.Target, outer.Target+"/") }) {
			return problem.FromResult(s.RequireLevel(fsm.HostAccountLevel, "a mount inside another"))
		}
	}
	return nil
}
