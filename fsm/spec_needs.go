package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// The prefixes of the abilities and needs that stand for a host's directory tree.
const (
	readPrefix  = "path:"
	writePrefix = "path-rw:"
)

// PathAbility names a host's tree, as a node's ability or as one of a Shape's Needs.
// A path that is too long becomes an ancestor, so the node must still check each mount.
func PathAbility(dir string, writable bool) string {
	prefix := readPrefix
	if writable {
		prefix = writePrefix
	}
	for len(writePrefix)+len(dir) > maxKeyBytes && strings.HasPrefix(dir, "/") {
		dir = dir[:max(1, strings.LastIndex(dir, "/"))]
	}
	return prefix + dir
}

func cutPath(ability string) (dir string, writable, ok bool) {
	if dir, ok = strings.CutPrefix(ability, writePrefix); ok {
		return dir, true, true
	}
	dir, ok = strings.CutPrefix(ability, readPrefix)
	return dir, false, ok
}

// Meets reports whether a node with these abilities meets one of a Shape's Needs: it
// has that ability, or offers a tree that contains that path, or a range that contains that ID.
func Meets(abilities []string, need string) bool {
	if _, _, isPath := cutPath(need); !isPath {
		return slices.Contains(abilities, need) || meetsAccountNeed(abilities, need)
	}
	return slices.ContainsFunc(abilities, func(ability string) bool { return containsTree(ability, need) })
}

// containsTree reports whether one PathAbility allows all that another does.
func containsTree(ability, need string) bool {
	offered, writable, isOffer := cutPath(ability)
	wanted, writes, isNeed := cutPath(need)
	rest, below := strings.CutPrefix(wanted, strings.TrimSuffix(offered, "/"))
	return isOffer && isNeed && below && (rest == "" || rest[0] == '/') && (writable || !writes)
}

// MissingAbility returns the first of a task's Abilities and Needs that the worker lacks, or "".
func (w *WorkerView) MissingAbility(s *Shape) string {
	for _, ability := range s.Abilities {
		if !slices.Contains(w.Abilities, ability) {
			return cmp.Or(ability, `""`)
		}
	}
	for _, need := range s.Needs {
		if !Meets(w.Abilities, need) {
			return cmp.Or(need, `""`)
		}
	}
	return ""
}
