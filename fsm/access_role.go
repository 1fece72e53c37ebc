package fsm

import (
	"cmp"
	"fmt"
	"strings"
)

// Built-in roles of feature level 2.
const (
	RoleAuditor Role = RoleNode + 1 + iota // a viewer that also reads security records
	RoleNone                               // holds only what custom roles and bindings give
)

const (
	maxCustomRoles        = 1000
	maxBindings           = 100_000
	maxBindingsPerSubject = 256 // each request reads its caller's bindings

	// A namespace's admin can use only 1/tenantShare of the cluster's tokens and bindings.
	tenantShare = 10
)

// ParseRole returns the built-in role with a name, or RoleNone and false.
func ParseRole(name string) (Role, bool) {
	for r := RoleViewer; r <= RoleNone; r++ {
		if r.String() == name {
			return r, true
		}
	}
	return RoleNone, false
}

// CustomRole is a named set of actions.
type CustomRole struct {
	Name    string   `cbor:"1,keyasint"`
	Actions []string `cbor:"2,keyasint"`
}

// Binding gives a subject a role in a namespace, or in AllNamespaces.
type Binding struct {
	Subject   string `cbor:"1,keyasint"` // user:NAME, group:NAME or token:ID
	Namespace string `cbor:"2,keyasint"`
	Role      string `cbor:"3,keyasint"`
}

func (b Binding) key() string { return b.Subject + "\x00" + b.Namespace + "\x00" + b.Role }

// The tables of custom roles and role bindings.
var (
	CustomRoles = DefineTable(Table[CustomRole]{Name: "roles", Section: 46, Level: 2, Key: func(r CustomRole) string { return r.Name }})
	Bindings    = DefineTable(Table[Binding]{Name: "bindings", Section: 47, Level: 2, Key: Binding.key})
)

// BindingsOf returns a subject's bindings.
func BindingsOf(r Reader, subject string) []Binding {
	if Bindings.Len(r) == 0 {
		return nil
	}
	return Bindings.List(r, subject+"\x00")
}

// DropBindings deletes a subject's bindings. Call it when deleting the subject.
func DropBindings(tx *Tx, subject string) {
	for _, b := range BindingsOf(tx, subject) {
		Bindings.Delete(tx, b.key())
	}
}

// RequireRole refuses a name that is neither a built-in API role nor a custom one.
func (m *machine) RequireRole(name string) Result {
	_, custom := CustomRoles.Get(m, name)
	if r, builtIn := ParseRole(name); !custom && (!builtIn || r == RoleNode) {
		return refuse(CodeNotFound, "role %.70q does not exist", name)
	}
	return Result{}
}

// PutRole creates a custom role or, with Update, replaces its actions.
type PutRole struct {
	Role   CustomRole `cbor:"1,keyasint"`
	Update bool       `cbor:"2,keyasint,omitempty"`
}

func (c *PutRole) validate() error {
	if _, builtIn := ParseRole(c.Role.Name); builtIn || c.Role.Name == WorkerRole {
		return fmt.Errorf("%s is a built-in role: choose another name", c.Role.Name)
	}
	if len(c.Role.Actions) == 0 {
		return fmt.Errorf("a role needs at least one action")
	}
	return validateDNSLabel("role", c.Role.Name)
}

// CmdPutRole applies a PutRole.
var CmdPutRole = DefineCommand(47, "put_role", 2, func(tx *Tx, c *PutRole) Result {
	switch _, exists := CustomRoles.Get(tx, c.Role.Name); {
	case c.Update && !exists:
		return tx.RequireRole(c.Role.Name)
	case !c.Update && exists:
		return refuse(CodeExists, "role %q already exists", c.Role.Name)
	case !exists && CustomRoles.Len(tx) >= maxCustomRoles:
		return refuse(CodeConflict, "too many roles (max %d): delete some", maxCustomRoles)
	}
	CustomRoles.Put(tx, c.Role)
	return Result{}
})

// DeleteRole deletes a custom role that no binding, user or token has.
type DeleteRole struct {
	Name string `cbor:"1,keyasint"`
}

// CmdDeleteRole applies a DeleteRole.
var CmdDeleteRole = DefineCommand(48, "delete_role", 2, func(tx *Tx, c *DeleteRole) Result {
	if !CustomRoles.Delete(tx, c.Name) {
		return refuse(CodeNotFound, "there is no custom role %.70q", c.Name)
	}
	for b := range Bindings.Scan(tx, "", "") {
		if b.Role == c.Name {
			return refuse(CodeConflict, "role %q is bound to %s: unbind it first", c.Name, b.Subject)
		}
	}
	for u := range Users.Scan(tx, "", "") {
		if u.Role == c.Name {
			return refuse(CodeConflict, "user %s has role %q: change it first", u.Name, c.Name)
		}
	}
	for t := range tokens.Scan(tx, "", "") {
		if t.Terms != nil && t.Terms.CustomRole == c.Name {
			return refuse(CodeConflict, "token %s has role %q: revoke it first", t.ID, c.Name)
		}
	}
	return Result{}
})

func (b *Binding) validate() error {
	kind, name, _ := strings.Cut(b.Subject, ":")
	if kind != "user" && kind != "group" && kind != "token" || name == "" || strings.ContainsFunc(name, func(r rune) bool { return r < ' ' }) {
		return fmt.Errorf("invalid subject: use user:NAME, group:NAME or token:ID")
	}
	return cmp.Or(validateText("subject", b.Subject, 1, maxNameBytes), validateDNSLabel("role", b.Role))
}

// CmdBind adds a Binding.
var CmdBind = DefineCommand(49, "bind_role", 2, func(tx *Tx, b *Binding) Result {
	if r := tx.RequireRole(b.Role); r.Code != OK {
		return r
	}
	if r := tx.RequireNamespace(b.Namespace); r.Code != OK && b.Namespace != AllNamespaces {
		return r
	}
	if id, isToken := strings.CutPrefix(b.Subject, "token:"); isToken {
		t, ok := tokens.Get(tx, id)
		if !ok || t.Role == RoleNode || t.Terms != nil && t.Terms.Namespace != "" && t.Terms.Namespace != b.Namespace {
			return refuse(CodeNotFound, "API token %q does not exist, or is confined to another namespace", id)
		}
		if t.Terms != nil && t.Terms.Personal {
			return refuse(CodeInvalid, "token %s is personal and has the roles of its user: bind the user instead", id)
		}
	}
	Bindings.Put(tx, *b)
	if Bindings.Len(tx) > maxBindings || len(BindingsOf(tx, b.Subject)) > maxBindingsPerSubject {
		return refuse(CodeConflict, "too many bindings (max %d per subject, %d in all): remove some", maxBindingsPerSubject, maxBindings)
	}
	if most := maxBindings / tenantShare; Bindings.Len(tx) > most && b.Namespace != AllNamespaces && countBindings(tx, b.Namespace) > most {
		return refuse(CodeConflict, "namespace %q has too many bindings (max %d): remove some, or bind groups", b.Namespace, most)
	}
	return Result{}
})

func countBindings(r Reader, namespace string) (n int) {
	for b := range Bindings.Scan(r, "", "") {
		if b.Namespace == namespace {
			n++
		}
	}
	return n
}

// CmdUnbind removes a Binding.
var CmdUnbind = DefineCommand(50, "unbind_role", 2, func(tx *Tx, b *Binding) Result {
	if !Bindings.Delete(tx, b.key()) {
		return refuse(CodeNotFound, "%s is not bound to role %q in namespace %q", b.Subject, b.Role, b.Namespace)
	}
	return Result{}
})
