package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/identity"
	"holdfast/node/internal/pipeline"
)

func init() {
	addRoutes(func(s *server) {
		readProblems := []string{client.CodeUnavailable, client.CodeStaleTooOld}
		register(s, operation{
			id: "list-actions", access: forSignedIn, method: http.MethodGet, path: "/v1/actions", tag: "roles",
			summary:     "List the actions that roles and scopes can name",
			description: "Every route has an action, and some actions have no route.",
		}, func(context.Context, *call, *struct{}) (*reply[client.ActionList], error) {
			return &reply[client.ActionList]{Freshness{Index: s.host.State.Index()}, client.ActionList{Actions: s.actions()}}, nil
		})
		register(s, operation{
			id: "can-i", access: forSignedIn, method: http.MethodGet, path: "/v1/can-i/{action}", tag: "roles",
			summary: "Explain whether the caller may do an action", problems: readProblems,
			description: "Changes nothing.",
		}, s.canI)
		register(s, operation{
			id: "list-roles", access: forViewer, namespaced: true, method: http.MethodGet, path: "/v1/roles", tag: "roles",
			summary: "List built-in and custom roles", problems: readProblems,
			description: "Returns each role with its actions.",
		}, s.listRoles)
		register(s, operation{
			id: "create-role", access: forAdmin, method: http.MethodPost, path: "/v1/roles", tag: "roles", status: http.StatusCreated,
			summary: "Create a custom role", mutation: true, body: client.RoleRequest{}, problems: accessProblems,
			description: "Takes the role's name and its actions.",
		}, func(ctx context.Context, c *call, in *bodyInput) (*reply[client.Role], error) {
			return s.putRole(ctx, c, &labelBodyInput{Keyed: in.Keyed, RawBody: in.RawBody})
		})
		register(s, operation{
			id: "update-role", access: forAdmin, method: http.MethodPut, path: "/v1/roles/{name}", tag: "roles",
			summary: "Replace a custom role's actions", mutation: true, body: client.RoleRequest{}, problems: accessProblems,
			description: "Applies to the holders' next requests.",
		}, s.putRole)
		register(s, operation{
			id: "delete-role", access: forAdmin, method: http.MethodDelete, path: "/v1/roles/{name}", tag: "roles", status: http.StatusNoContent,
			summary: "Delete an unused custom role", mutation: true, problems: accessProblems,
			description: "Remove its bindings first.",
		}, s.deleteRole)
		register(s, operation{
			id: "list-bindings", access: forAuditor, namespaced: true, method: http.MethodGet, path: "/v1/bindings", tag: "roles",
			summary: "List role bindings", problems: readProblems,
			description: "Each binding has a subject, a role and a namespace.",
		}, s.listBindings)
		register(s, operation{
			id: "bind-role", access: forAdmin, namespaced: true, method: http.MethodPost, path: "/v1/bindings", tag: "roles",
			summary: "Give a role to a user, group or token", mutation: true, body: client.Binding{}, problems: accessProblems,
			description: "The namespace * is cluster-wide.",
		}, s.changeBinding(fsm.CmdBind))
		register(s, operation{
			id: "unbind-role", access: forAdmin, namespaced: true, method: http.MethodPost, path: "/v1/bindings/remove", tag: "roles",
			summary: "Remove a role binding", mutation: true, body: client.Binding{}, problems: accessProblems,
			description: "The body is the binding.",
		}, s.changeBinding(fsm.CmdUnbind))
	})
}

// actionSummaries describes the actions that have no route of their own.
var actionSummaries = map[string]string{
	listAllSessions:     "List other users' sessions",
	revokeAnySession:    "Revoke another user's session",
	actionSystemSecrets: "Change the secrets whose names start with system.",
	manageImages:        "Replace and delete images that others imported",
}

// actions returns the actions that need a role. One is in its tag's read group if
// it changes nothing and an auditor holds it, so a backup is not "read-only".
func (s *server) actions() (list []client.Action) {
	for _, name := range s.pipe.Actions() {
		if s.pipe.NeedsNoRole(name) {
			continue
		}
		var op operation
		if st := s.operations[name]; st != nil {
			op = st.operation
		}
		a := client.Action{Name: name, Namespaced: s.pipe.Namespaced(name), Summary: cmp.Or(op.summary, actionSummaries[name])}
		if reads, _ := s.pipe.RoleHolds(fsm.RoleAuditor, name); pipeline.AdminOnly(name) {
			a.Summary += " (cannot be delegated)"
		} else if op.tag != "" && reads && !op.mutation {
			a.Group = op.tag + ":read"
		} else if op.tag != "" {
			a.Group = op.tag + ":write"
		}
		list = append(list, a)
	}
	return list
}

// expandActions resolves action names, groups and wildcards to today's actions,
// so that an upgrade never widens a role or a scope.
func (s *server) expandActions(f *faults, at string, patterns []string, allowOwn bool) (names []string) {
	actions := s.actions()
	for _, given := range patterns {
		pattern, own := strings.CutSuffix(given, pipeline.OwnSuffix)
		before := len(names)
		for _, a := range actions {
			byName, _ := path.Match(pattern, a.Name)
			byGroup, _ := path.Match(pattern, cmp.Or(a.Group, a.Name))
			// Only the handlers of these actions check the owner.
			_, hasOwner := s.pipe.RoleHolds(fsm.RoleSubmitter, a.Name)
			if (byName || byGroup) && (!own || allowOwn && hasOwner) && !pipeline.AdminOnly(a.Name) {
				names = append(names, a.Name+given[len(pattern):])
			}
		}
		if pipeline.AdminOnly(pattern) {
			f.add(at, "%s cannot be delegated, because its holder could become admin: use the admin role without scopes", pattern)
		} else if len(names) == before {
			f.add(at, "%.64q matches no action: see holdfast role actions", given)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

type canIInput struct {
	ReadParams
	Action string `path:"action" maxLength:"128"`
}

func (s *server) canI(ctx context.Context, c *call, in *canIInput) (*reply[client.Decision], error) {
	if !slices.Contains(s.pipe.Actions(), in.Action) {
		return nil, invalidAt("path.action", "%q is not an action: see holdfast role actions", in.Action)
	}
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	caller, err := s.pipe.Authenticate(ctx, c.Credential) // with the roles as of the barrier
	if err != nil {
		return nil, err
	}
	var route pipeline.Resource
	d := client.Decision{Principal: caller.Principal, Action: in.Action, Namespace: s.pipe.NamespaceOf(caller, in.Action, route)}
	for _, held := range caller.Roles {
		d.Roles = append(d.Roles, client.Binding(held.Binding))
	}
	if err = s.pipe.Check(caller, in.Action, route); err == nil && s.pipe.Namespaced(in.Action) {
		err = s.requireNamespace(ctx, d.Namespace)
	}
	role, ownOnly := s.pipe.RoleFor(caller, in.Action, route)
	switch d.Allowed = err == nil; {
	case !d.Allowed:
		d.Reason = asProblem(err).Detail
	case role == nil || s.pipe.NeedsNoRole(in.Action):
		d.Reason = in.Action + " needs no role"
	default:
		d.Reason = fmt.Sprintf("%s has role %s %s, which allows %s", cmp.Or(role.Subject, caller.Principal), role.Role, pipeline.Where(role.Namespace), in.Action)
		if d.OwnOnly = ownOnly; ownOnly {
			d.Reason += " on its own objects only"
		}
	}
	return &reply[client.Decision]{fresh, d}, nil
}

func (s *server) listRoles(ctx context.Context, _ *call, in *readInput) (*reply[client.RoleList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	var list client.RoleList
	for _, builtIn := range []fsm.Role{fsm.RoleViewer, fsm.RoleSubmitter, fsm.RoleOperator, fsm.RoleAdmin, fsm.RoleAuditor} {
		role := client.Role{Name: builtIn.String(), BuiltIn: true}
		for _, a := range s.actions() {
			if allowed, ownOnly := s.pipe.RoleHolds(builtIn, a.Name); ownOnly {
				role.Actions = append(role.Actions, a.Name+pipeline.OwnSuffix)
			} else if allowed {
				role.Actions = append(role.Actions, a.Name)
			}
		}
		list.Roles = append(list.Roles, role)
	}
	for r := range fsm.CustomRoles.Scan(s.host.State, "", "") {
		list.Roles = append(list.Roles, client.Role{Name: r.Name, Actions: r.Actions})
	}
	return &reply[client.RoleList]{fresh, list}, nil
}

// putRole updates the role in the path, or creates one if there is none.
func (s *server) putRole(ctx context.Context, c *call, in *labelBodyInput) (*reply[client.Role], error) {
	var req client.RoleRequest
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	f := &faults{prefix: "body."}
	role := fsm.CustomRole{Name: cmp.Or(in.Name, req.Name), Actions: s.expandActions(f, "actions", req.Actions, true)}
	if text(f, "name", role.Name, 1, maxName); req.Name != "" && req.Name != role.Name {
		f.add("name", "differs from the path: a role cannot be renamed")
	}
	if p := f.problem(); p != nil {
		return nil, p
	}
	c.target = role.Name
	if err := s.pipe.MayDefine(c.Caller, role); err != nil {
		return nil, err
	}
	index, _, err := s.proposeChange(ctx, c, fsm.CmdPutRole, in.Key, fsm.PutRole{Role: role, Update: in.Name != ""})
	return &reply[client.Role]{Freshness{Index: index}, client.Role{Name: role.Name, Actions: role.Actions}}, err
}

func (s *server) deleteRole(ctx context.Context, c *call, in *labelInput) (*emptyOutput, error) {
	c.target = in.Name
	index, _, err := s.proposeChange(ctx, c, fsm.CmdDeleteRole, in.Key, fsm.DeleteRole{Name: in.Name})
	return &emptyOutput{Freshness{Index: index}}, err
}

func (s *server) listBindings(ctx context.Context, c *call, in *readInput) (*reply[client.BindingList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.BindingList{Bindings: []client.Binding{}}
	for b := range fsm.Bindings.Scan(s.host.State, "", "") {
		if s.sees(c, b.Namespace) {
			list.Bindings = append(list.Bindings, client.Binding(b))
		}
	}
	return &reply[client.BindingList]{fresh, list}, nil
}

func (s *server) changeBinding(command fsm.CommandType) func(context.Context, *call, *bodyInput) (*reply[client.Binding], error) {
	return func(ctx context.Context, c *call, in *bodyInput) (*reply[client.Binding], error) {
		var b client.Binding
		if p := decode(in.RawBody, &b); p != nil {
			return nil, p
		}
		if strings.Count(b.Subject, ":") == 1 { // only a provider's groups, group:PROVIDER:NAME, have upper case
			b.Subject = identity.Normalize(b.Subject)
		}
		if strings.HasPrefix(strings.TrimPrefix(b.Subject, "token:"), "hf_") { // its secret must not be recorded
			return nil, invalidAt("body.subject", "is a whole token: use token:ID, with the ten characters after hf_")
		}
		b.Namespace = cmp.Or(b.Namespace, c.Namespace)
		c.ObjectNamespace = b.Namespace
		c.target = fmt.Sprintf("%.63s/%.63s %.256q", b.Namespace, b.Role, b.Subject)
		if err := s.pipe.Check(c.Caller, c.op.id, pipeline.Resource{Namespace: b.Namespace}); err != nil {
			return nil, err
		}
		if _, err := s.barrier(ctx, ReadParams{}); err != nil {
			return nil, err
		}
		// A binding that an earlier release stored in another spelling can still be removed.
		if command == fsm.CmdBind || !slices.Contains(fsm.BindingsOf(s.host.State, b.Subject), fsm.Binding(b)) {
			b.Subject = identity.GroupSubject(s.host.State, b.Subject)
		}
		if err := s.pipe.MayGrant(c.Caller, b.Role, b.Namespace); err != nil {
			return nil, err
		}
		index, _, err := s.proposeChange(ctx, c, command, in.Key, fsm.Binding(b))
		return &reply[client.Binding]{Freshness{Index: index}, b}, err
	}
}
