package partialrestore

import (
	"cmp"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/identity"
)

// checkNewIssuer refuses to give a key to a named owner who could not have issued it, as a transfer does.
func (p *plan) checkNewIssuer(pipe *pipeline.Pipeline) error {
	for _, token := range p.rows.Tokens {
		if p.req.Owner == "" || token.Creator != p.req.Owner {
			continue
		}
		issuer, lost := p.restoredOwner(pipe)
		if lost != nil {
			return pipeline.Errorf(client.CodeConflict, "%s cannot be the issuer of token:%s (%v): name another with --owner", p.req.Owner, token.ID, lost)
		}
		lacking := pipe.Withheld(issuer, p.restoredKey(token))
		if token.Role == fsm.RoleNode && !issuer.IsClusterAdmin() {
			lacking = []string{"admitting nodes"}
		}
		if len(lacking) > 0 {
			return pipeline.Errorf(client.CodeForbidden, "%s does not hold all that token:%s gives, such as %s: name somebody who does with --owner", p.req.Owner, token.ID, lacking[0])
		}
	}
	return nil
}

// restoredOwner returns the named owner with the roles that they will have, and why they will have no access.
func (p *plan) restoredOwner(pipe *pipeline.Pipeline) (c *pipeline.Caller, lost error) {
	c, lost = identity.Owner(pipe, p.req.Owner, "")
	for _, u := range p.rows.Users {
		if u.Principal() == p.req.Owner && !u.Disabled {
			c = &pipeline.Caller{Principal: p.req.Owner, Groups: u.Groups}
			lost = pipe.ResolveAt(p.own, c)
			c.AddRole(p.own, fsm.Binding{Namespace: fsm.AllNamespaces, Role: u.Role}, p.rows.Roles)
		}
	}
	p.addRestoredBindings(c)
	return c, lost
}

// restoredKey returns a token with the roles that it will have.
func (p *plan) restoredKey(token fsm.CreateToken) *pipeline.Caller {
	terms := cmp.Or(token.Terms, &fsm.TokenTerms{})
	c := &pipeline.Caller{Principal: "token:" + token.ID}
	c.Confined, c.Scopes = terms.Namespace, terms.Scopes
	c.AddRole(p.own, fsm.Binding{Namespace: fsm.AllNamespaces, Role: cmp.Or(terms.CustomRole, token.Role.String())}, p.rows.Roles)
	p.addRestoredBindings(c)
	return c
}

func (p *plan) addRestoredBindings(c *pipeline.Caller) {
	for _, b := range p.rows.Bindings {
		if b.Subject == c.Principal {
			c.AddRole(p.own, b, p.rows.Roles)
		}
	}
}
