package taskspec

import (
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/security/owners"
)

// HoldsGrants returns a task's spec if the policy would let the caller submit it
// now: a command in its sandbox can use all of its mounts, secrets, hosts and services.
// No policy grants the header rules of somebody else's workspace.
func (s *Admitter) HoldsGrants(c *pipeline.Caller, task *fsm.TaskView) (*fsm.Spec, error) {
	spec := new(fsm.Spec)
	if err := fsm.Unmarshal(task.SpecBytes, spec); err != nil {
		return nil, err
	}
	if spec.Durable {
		if hosts, known := fsm.WorkspaceHosts(s.Host.State, display.NamespaceOf(task)+"/"+spec.Workspace, task.ID); known {
			spec.AllowHosts = hosts
		}
	}
	if err := s.holdsGrantsOf(c, task.ID, task.Owner, spec); err != nil {
		return nil, err
	}
	return spec, nil
}

func (s *Admitter) holdsGrantsOf(c *pipeline.Caller, task fsm.TaskID, owner string, spec *fsm.Spec) error {
	caller := *c
	caller.Namespace = fsm.NamespaceName(spec.Shape.Namespace)
	if refused := s.Grants.Check(c.Principal, caller.PolicyRole(), spec); len(refused) > 0 {
		return problem.New(client.CodeGrantDenied, "task %s has a grant that the policy does not allow you (%s): %s", task, refused[0].Location, refused[0].Message)
	}
	if len(spec.Mounts) > 0 && c.Principal != owner {
		rules := s.Host.Grants.Admitted(caller.Namespace, c.Principal, caller.PolicyRole())
		if source := owners.NewRights(s.Host).BorrowedMount(spec, owner, rules); source != "" {
			return problem.New(client.CodeGrantDenied, "task %s may have private files in its mount %s that you would not get: ask an admin to name that directory in a rule for you", task, source)
		}
	}
	for _, mount := range spec.Shape.Volumes {
		v, _ := fsm.FindVolume(s.Host.State, caller.Namespace, mount.Name) // one in use exists
		if err := CheckMount(s.Host.Pipeline, c, mount.Mode, v); err != nil {
			return problem.New(client.CodeGrantDenied, "task %s mounts volume %s: %s", task, mount.Name, problem.From(err).Detail)
		}
	}
	for _, service := range spec.Services {
		// Its owner's connections are checked one by one, so a lost right need not lock the owner out.
		target, exists := s.findTarget(caller.Namespace, service)
		if !exists || c.Principal == owner {
			continue
		}
		if err := s.Host.Pipeline.Check(c, target.action, target.resource); err != nil {
			return problem.New(client.CodeGrantDenied, "task %s uses the service %s: %s", task, service.Name, problem.From(err).Detail)
		}
	}
	rules, hasRules := fsm.HeaderRulesOf(s.Host.State, caller.Namespace+"/"+spec.Workspace)
	if hasRules && rules.Owner != c.Principal {
		return problem.New(client.CodeGrantDenied, "workspace %s adds its owner's keys to requests (network.rules), so only its owner can use it: 'holdfast workspace fork' makes a copy without them", spec.Workspace)
	}
	return nil
}

// MayUseAccount lets only its owner into a task that runs as a host account, while they still have all of that.
func (s *Admitter) MayUseAccount(c *pipeline.Caller, task *fsm.TaskView) error {
	var spec fsm.Spec
	if err := fsm.Unmarshal(task.SpecBytes, &spec); err != nil || spec.RunAs == nil {
		return err
	}
	if c.Principal != task.Owner || c.Principal != spec.RunAs.Principal {
		return problem.New(client.CodeGrantDenied, "task %s runs as its owner's host account, so only %s can enter it", task.ID, task.Owner)
	}
	if why := s.Host.WhyReduced(spec.RunAs); why != "" {
		return problem.New(client.CodeGrantDenied, "task %s cannot be entered: %s", task.ID, why)
	}
	return nil
}
