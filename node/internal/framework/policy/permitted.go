package policy

import (
	"path"
	"slices"

	"github.com/cedar-policy/cedar-go"

	"holdfast/fsm"
)

// A task acts as the owner of the directory that it was permitted, and not of any directory inside
// that one. The permitted directory of a mount is the deepest that a rule or the node's offer names.

// PermittedDir returns the deepest directory at or above a mount's source that a rule names for
// the owner, or "" if none does. For an admin it is the source.
func (a Admitted) PermittedDir(m fsm.Mount) string {
	if a.who.Parents.Contains(uid(typeRole, fsm.RoleAdmin.String())) {
		return m.Source
	}
	for _, dir := range slices.Backward(a.rules.paths) { // those inside a directory sort after it
		if !within(m.Source, dir) {
			continue
		}
		if a.rules.permitsByName(a.who, "write", dir) || !m.Writable && a.rules.permitsByName(a.who, "read", dir) {
			return dir
		}
	}
	return ""
}

// permitsByName reports whether a rule names a directory, and permits it without the help of those above it.
func (r *rules) permitsByName(who cedar.Entity, action, dir string) bool {
	request := cedar.Request{Principal: who.UID, Action: uid(typeAction, action), Resource: uid(typePath, dir)}
	decision, why := cedar.Authorize(r.set, flatPaths{world{who}}, request)
	return decision == cedar.Allow && slices.ContainsFunc(why.Reasons, func(reason cedar.DiagnosticReason) bool {
		named := map[string]bool{}
		_ = names(r.set[reason.PolicyID], named) // newRules reports errors
		return named[dir]
	})
}

// flatPaths is a world in which no path lies in another.
type flatPaths struct{ world }

// Get is for cedar.
func (w flatPaths) Get(id cedar.EntityUID) (cedar.Entity, bool) {
	if id.Type == typePath {
		return cedar.Entity{UID: id}, true
	}
	return w.world.Get(id)
}

// OfferedDir returns the deepest of this host's paths that allows a mount, or "".
func (h *Host) OfferedDir(m fsm.Mount) string { return h.deepestFor(m).path }

// AdvertisedDir is OfferedDir as far as a node's abilities tell.
func AdvertisedDir(abilities []string, m fsm.Mount) string {
	for dir := m.Source; ; dir = path.Dir(dir) {
		if slices.Contains(abilities, fsm.PathAbility(dir, true)) || slices.Contains(abilities, fsm.PathAbility(dir, m.Writable)) {
			return dir
		}
		if dir == path.Dir(dir) {
			return ""
		}
	}
}
