package policy

import (
	"reflect"
	"slices"

	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
)

// ForgottenForbids counts the forbid rules that end because text was probably meant to be added to old, and not to
// replace it. An edit keeps some rule, or at least a forbid's action and resource. An empty text is meant to clear all.
func ForgottenForbids(old, text string) (count int) {
	before, _ := cedar.NewPolicyListFromBytes(ownRules, []byte(old)) // Validate reports errors
	after, _ := cedar.NewPolicyListFromBytes(ownRules, []byte(text))
	if len(after) == 0 {
		return 0
	}
	kept := map[string]bool{}
	for _, rule := range after {
		kept[string(rule.MarshalCedar())] = true
	}
	for _, rule := range before {
		if kept[string(rule.MarshalCedar())] {
			return 0
		}
		isEdited := slices.ContainsFunc(after, func(other *cedar.Policy) bool { return sameSubject(rule, other) })
		if rule.Effect() == cedar.Forbid && !isEdited {
			count++
		}
	}
	return count
}

// sameSubject reports whether two rules differ only in their principals and conditions.
func sameSubject(a, b *cedar.Policy) bool {
	x, y := (*ast.Policy)(a.AST()), (*ast.Policy)(b.AST())
	return x.Effect == y.Effect && reflect.DeepEqual(x.Action, y.Action) && reflect.DeepEqual(x.Resource, y.Resource)
}
