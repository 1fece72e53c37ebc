package policy

import (
	"cmp"

	"github.com/cedar-policy/cedar-go"

	"holdfast/fsm"
)

// Admitted asks the policy about work that it has admitted earlier. Each method returns a reason, or "".
type Admitted struct {
	rules     *rules
	who       cedar.Entity
	namespace string
}

// Admitted returns the questions about the work of one owner in a namespace.
func (g *Grants) Admitted(namespace, owner string, role fsm.Role) Admitted {
	return Admitted{g.current(), g.entity(owner, role, namespace), namespace}
}

// HasOwnRules reports whether there are any besides the built-in ones, which forbid nothing.
func (g *Grants) HasOwnRules() bool { return g != nil && *g.text.Load() != "" }

func (a Admitted) secret(name string) cedar.EntityUID {
	return uid(typeSecret, fsm.SecretKey(a.namespace, name))
}

// RefusesSecret says why the owner could not now submit a task that reads a secret.
func (a Admitted) RefusesSecret(name string) string {
	return cmp.Or(a.rules.refuses(a.who, "use", uid(typeGrant, "secrets")), a.rules.refuses(a.who, "use", a.secret(name)))
}

// ForbidsSecret names a rule that forbids using a secret. The lack of a permit does not count.
func (a Admitted) ForbidsSecret(name string) string {
	return cmp.Or(a.forbids("use", uid(typeGrant, "secrets")), a.forbids("use", a.secret(name)))
}

// ForbidsMount is ForbidsSecret for a host path, and the paths that rules name below it.
func (a Admitted) ForbidsMount(m fsm.Mount) (why string) {
	for _, path := range append([]string{m.Source}, a.rules.paths...) {
		if !within(path, m.Source) {
			continue
		}
		why = cmp.Or(why, a.forbids("read", uid(typePath, path)))
		if m.Writable {
			why = cmp.Or(why, a.forbids("write", uid(typePath, path)))
		}
	}
	return why
}

func (a Admitted) forbids(action string, what cedar.EntityUID) string {
	if !a.rules.forbids(a.who, action, what) {
		return ""
	}
	return a.rules.refuses(a.who, action, what)
}
