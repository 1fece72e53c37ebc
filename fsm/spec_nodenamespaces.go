package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// NamespacePrefix starts the abilities that name the only namespaces whose work a node takes.
const NamespacePrefix = "only-namespace:"

// The namespaces of the security grade's probes. Every node admits them.
const (
	GradeNamespace      = "holdfast-grade"
	OtherGradeNamespace = "holdfast-grade-other"
)

// NodeNamespaces are the names of the namespaces whose work a node takes. An empty list admits all.
type NodeNamespaces []string

// NamespacesOf is the inverse of NodeNamespaces.Abilities.
func NamespacesOf(abilities []string) (names NodeNamespaces) {
	for _, ability := range abilities {
		if name, ok := strings.CutPrefix(ability, NamespacePrefix); ok {
			names = append(names, name)
		}
	}
	return names
}

// Abilities returns the form in which a node registers the list.
func (names NodeNamespaces) Abilities() (abilities []string) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		abilities = append(abilities, NamespacePrefix+name)
	}
	return abilities
}

// Admit reports whether the node takes the work of a namespace, given by its name or as in a Shape.
func (names NodeNamespaces) Admit(namespace string) bool {
	if len(names) == 0 {
		return true
	}
	name := cmp.Or(namespace, DefaultNamespace)
	return slices.Contains(names, name) || name == GradeNamespace || name == OtherGradeNamespace
}
