package pipeline

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
)

// OwnSuffix follows an action that a role holds only on the caller's own objects.
const OwnSuffix = ":own"

// HeldRole is a role of a caller. Its Subject is empty for the credential's own
// role, which needs no binding.
type HeldRole struct {
	fsm.Binding
	builtIn fsm.Role
	actions []string // of a custom role
}

func (h *HeldRole) covers(namespace string) bool {
	return h.Namespace == fsm.AllNamespaces || h.Namespace == namespace
}

// lookUpRole reports whether the binding's role exists. If not, it holds nothing.
func lookUpRole(v fsm.View, b fsm.Binding) (HeldRole, bool) {
	if r, ok := fsm.ParseRole(b.Role); ok {
		return HeldRole{Binding: b, builtIn: r}, r != fsm.RoleNode
	}
	custom, ok := fsm.CustomRoles.Get(v, b.Role)
	return HeldRole{b, fsm.RoleNone, custom.Actions}, ok
}

// AddRole gives a caller a binding that is not stored yet. Its role may be one of those that will be stored with it.
func (c *Caller) AddRole(v fsm.View, b fsm.Binding, added []fsm.CustomRole) {
	held, exists := lookUpRole(v, b)
	if i := slices.IndexFunc(added, func(r fsm.CustomRole) bool { return r.Name == b.Role }); i >= 0 {
		held.actions, exists = added[i].Actions, true
	}
	if exists && (c.Confined == "" || held.covers(c.Confined)) {
		held.Namespace = cmp.Or(c.Confined, held.Namespace)
		c.Roles = append(c.Roles, held)
	}
}

// SetRole sets the caller's own role by name: built-in or custom.
func (c *Caller) SetRole(name string) {
	var builtIn bool
	if c.Role, builtIn = fsm.ParseRole(name); builtIn {
		name = ""
	}
	c.CustomRole = name
}

// Resolve completes an identified caller from the state: its token's terms, its
// namespace and its roles. Authenticate calls it. Call it directly only to ask
// what a principal may do that is not making a request.
func (p *Pipeline) Resolve(c *Caller) error {
	v := p.view()
	if causes := fsm.SuspensionOf(v, c.Principal); causes != 0 {
		return &suspendedError{strings.TrimPrefix(c.Principal, "token:"), causes}
	}
	return p.ResolveAt(v, c)
}

// ResolveAt gives a caller the roles that it has in a view, even if it is a suspended token.
func (p *Pipeline) ResolveAt(v fsm.View, c *Caller) error {
	if id, ok := strings.CutPrefix(c.Principal, "token:"); ok && p.State != nil {
		if err := c.applyToken(v, id); err != nil {
			return err
		}
		if c.Personal() {
			if p.ActAsOwner == nil {
				return errors.New("personal tokens do not work here")
			}
			if err := p.ActAsOwner(c); err != nil {
				return err
			}
		}
	}
	c.Namespace = cmp.Or(c.Requested, c.Confined, fsm.DefaultNamespace)
	own := HeldRole{Binding: fsm.Binding{Namespace: cmp.Or(c.Confined, fsm.AllNamespaces), Role: cmp.Or(c.CustomRole, c.Role.String())}, builtIn: c.Role}
	if c.CustomRole != "" {
		own, _ = lookUpRole(v, own.Binding)
	}
	c.Roles, c.Dormant = []HeldRole{own}, nil
	bindings := fsm.BindingsOf(v, c.Principal)
	for _, group := range c.Groups {
		bindings = append(bindings, fsm.BindingsOf(v, "group:"+group)...)
	}
	for _, b := range bindings {
		if held, ok := lookUpRole(v, b); ok && (c.Confined == "" || held.covers(c.Confined)) {
			held.Namespace = cmp.Or(c.Confined, held.Namespace)
			// A namespace's admin can bind anyone, which must take nothing away from them.
			if b.Namespace != fsm.AllNamespaces && (slices.Contains(c.NeedsMFA, b.Role) || slices.Contains(c.NeedsMFA, "*")) {
				c.Dormant = append(c.Dormant, held)
			} else {
				c.Roles = append(c.Roles, held)
			}
		}
	}
	return nil
}

func (p *Pipeline) view() fsm.View {
	if p.State == nil {
		return fsm.View{}
	}
	return p.State.View()
}

// PolicyRole is the role that the Cedar policy sees when the caller submits.
// A custom role counts as submitter. The admin of a single namespace counts as
// operator, because admins may mount the nodes' files.
func (c *Caller) PolicyRole() fsm.Role { return c.policyRoleIn(c.Namespace) }

func (c *Caller) policyRoleIn(namespace string) (role fsm.Role) {
	if c.Roles == nil {
		return c.Role
	}
	for i := range c.Roles {
		if h := &c.Roles[i]; h.covers(namespace) {
			role = max(role, h.policyRole())
		}
	}
	return role
}

func (h *HeldRole) policyRole() fsm.Role {
	switch {
	case h.actions != nil:
		return fsm.RoleSubmitter
	case h.builtIn > fsm.RoleAdmin:
		return fsm.RoleViewer
	case h.Namespace != fsm.AllNamespaces:
		return min(h.builtIn, fsm.RoleOperator)
	}
	return h.builtIn
}

// IsClusterAdmin reports whether the caller is an admin of the whole cluster,
// with no scopes.
func (c *Caller) IsClusterAdmin() bool {
	return c.Scopes == nil && c.policyRoleIn(fsm.AllNamespaces) == fsm.RoleAdmin
}

// IsAdminIn reports whether the caller is an admin of a namespace or of the whole cluster, with no scopes.
func (c *Caller) IsAdminIn(namespace string) bool {
	return c.Scopes == nil && slices.ContainsFunc(c.Roles, func(h HeldRole) bool { return h.covers(namespace) && h.builtIn == fsm.RoleAdmin })
}

// Reaches reports whether the caller has any role in a namespace.
func (c *Caller) Reaches(namespace string) bool {
	return slices.ContainsFunc(c.Roles, func(h HeldRole) bool {
		return h.covers(namespace) && (h.builtIn != fsm.RoleNone || h.actions != nil)
	})
}

func (p *Pipeline) holds(h *HeldRole, action string) (allowed, ownOnly bool) {
	if names(h.actions, action) {
		return true, false
	}
	if h.actions != nil && slices.Contains(h.actions, action+OwnSuffix) {
		return true, true
	}
	return p.RoleHolds(h.builtIn, action)
}

// RoleFor returns the caller's role that best allows an action, or nil.
func (p *Pipeline) RoleFor(c *Caller, action string, r Resource) (role *HeldRole, ownOnly bool) {
	namespace := p.NamespaceOf(c, action, r)
	for i := range c.Roles {
		if h := &c.Roles[i]; h.covers(namespace) {
			if allowed, own := p.holds(h, action); allowed && !own {
				return h, false
			} else if allowed {
				role, ownOnly = h, true
			}
		}
	}
	return role, ownOnly
}

func (p *Pipeline) decideByRoles(c *Caller, action string, r Resource) (allowed, ownOnly bool) {
	if c.Roles == nil || p.NeedsNoRole(action) {
		return p.RoleHolds(c.Role, action)
	}
	role, ownOnly := p.RoleFor(c, action, r)
	return role != nil, ownOnly
}

// MayGrant returns nil if a role exists and the caller holds all that it gives in
// a namespace, or in fsm.AllNamespaces. Scopes, if any, narrow what is given.
func (p *Pipeline) MayGrant(c *Caller, role, namespace string, scopes ...string) error {
	held, ok := lookUpRole(p.view(), fsm.Binding{Role: role, Namespace: namespace})
	if !ok {
		return Errorf(client.CodeInvalid, "role %.70q does not exist: use viewer, submitter, operator, admin, auditor, none or a custom role", role)
	}
	return p.mayGrant(c, &held, scopes)
}

// MayDefine returns nil if the caller holds a custom role's actions everywhere.
func (p *Pipeline) MayDefine(c *Caller, role fsm.CustomRole) error {
	return p.mayGrant(c, &HeldRole{fsm.Binding{Role: role.Name, Namespace: fsm.AllNamespaces}, fsm.RoleNone, role.Actions}, nil)
}

// MayActAs resolves another principal, and returns nil if the caller holds all
// that it does, bindings included. Check it before handing out its credential.
func (p *Pipeline) MayActAs(c, other *Caller) error {
	err := p.ResolveAt(p.view(), other)
	other.Roles = append(other.Roles, other.Dormant...) // the holder could enroll
	for i := 0; err == nil && i < len(other.Roles); i++ {
		err = p.mayGrant(c, &other.Roles[i], other.Scopes)
	}
	return err
}

// Withheld lists what another resolved caller holds and c does not, each as in "cancel-task in namespace lab".
func (p *Pipeline) Withheld(c, other *Caller) (rights []string) {
	for i := range other.Roles {
		for _, what := range p.lacking(c, &other.Roles[i], other.Scopes) {
			rights = append(rights, what+" "+Where(other.Roles[i].Namespace))
		}
	}
	return rights
}

func (p *Pipeline) mayGrant(c *Caller, h *HeldRole, scopes []string) error {
	if lacking := p.lacking(c, h, scopes); len(lacking) > 0 {
		return Errorf(client.CodeForbidden, "%s cannot grant role %s %s, because it does not hold %s there", c.Principal, h.Role, Where(h.Namespace), lacking[0])
	}
	return nil
}

// lacking lists what a role gives, and the caller does not hold.
func (p *Pipeline) lacking(c *Caller, h *HeldRole, scopes []string) (what []string) {
	for _, action := range p.Actions() {
		gives, givesOwn := p.holds(h, action)
		if !gives || p.NeedsNoRole(action) || len(scopes) > 0 && !names(scopes, action) || h.Namespace != fsm.AllNamespaces && !p.Namespaced(action) {
			continue
		}
		if has, hasOwn := p.Decide(c, action, Resource{Namespace: h.Namespace}); !has || hasOwn && !givesOwn || !c.inScope(action) {
			what = append(what, action)
		}
	}
	if r := h.policyRole(); r > fsm.RoleSubmitter && r > c.policyRoleIn(h.Namespace) {
		what = append(what, "what the policy grants that role")
	}
	return what
}

// Where names a namespace, or the whole cluster, in a sentence.
func Where(namespace string) string {
	if namespace == fsm.AllNamespaces {
		return "cluster-wide"
	}
	return "in namespace " + namespace
}
