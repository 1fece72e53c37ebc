package pipeline

import (
	"cmp"

	"holdfast/fsm"
)

// Former returns a revoked token or a deleted user with the roles that it last held. Use it only
// to ask what that principal could have done.
func (p *Pipeline) Former(f fsm.FormerOwner, namespace string) *Caller {
	c := &Caller{
		Credential: Credential{Requested: namespace}, Principal: f.Principal, Role: fsm.RoleNone,
		Namespace: namespace, Confined: f.Terms.Namespace, Scopes: f.Terms.Scopes, Roles: []HeldRole{},
	}
	for _, b := range f.Roles {
		b.Namespace = cmp.Or(c.Confined, b.Namespace)
		if held, exists := lookUpRole(p.view(), b); exists {
			c.Roles = append(c.Roles, held)
		}
	}
	return c
}
