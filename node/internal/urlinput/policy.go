package urlinput

import (
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/identity"
	"holdfast/node/internal/outbound"
	"holdfast/node/internal/pipeline"
	"holdfast/node/rpc"
)

// Policy is the part of policy.Grants that inputs need.
type Policy interface {
	Check(principal string, role fsm.Role, spec *fsm.Spec) []client.ProblemField
}

// WhyDenied returns the policy's reason against an access, or "". It asks what a task's
// allowed host, or its credential, would be asked.
func WhyDenied(policy Policy, c *pipeline.Caller, access fsm.RemoteAccess) string {
	asked := fsm.Spec{Shape: fsm.Shape{Namespace: fsm.ShapeNamespace(c.Namespace)}}
	place := "allow_hosts"
	if access.Secret == "" {
		asked.AllowHosts = []string{access.Host}
	} else {
		place = "credentials"
		asked.Credentials = []fsm.Credential{{Name: access.Secret, Host: access.Host}}
	}
	for _, refusal := range policy.Check(c.Principal, c.PolicyRole(), &asked) {
		if strings.HasPrefix(refusal.Location, place) { // the others are about the empty spec
			return refusal.Message
		}
	}
	return ""
}

// PermitRedirect returns an *rpc.Error unless a task's owner could now name a URL on a host.
func (s *Service) PermitRedirect(task *attempt.Task, host string) error {
	target, err := outbound.ParseTarget(host, 443)
	if err != nil {
		return rpc.Errorf(rpc.CodeInvalid, "%v", err)
	}
	owner := &pipeline.Caller{Principal: task.Owner, Credential: pipeline.Credential{Requested: task.Namespace()}}
	if err := identity.Feature.Of(s.host).ActAs(owner, task.SubmittedAt); err != nil {
		return rpc.Errorf(rpc.CodeInvalid, "the policy cannot permit that to %s, because %v: submit the task again", task.Owner, err)
	}
	if why := WhyDenied(s.host.Grants, owner, fsm.RemoteAccess{Host: target.String()}); why != "" {
		return rpc.Errorf(rpc.CodeInvalid, "%s", why)
	}
	return nil
}
