package policy

import (
	"fmt"
	"slices"

	"github.com/cedar-policy/cedar-go"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
)

const (
	typeSecret    cedar.EntityType = "Secret"    // namespace/name
	typeNamespace cedar.EntityType = "Namespace" // contains its secrets
)

// Rules that name anything else, such as a wildcard, could never match. The prefix is that of fsm.FormerNamespace.
var (
	secretID    = lazyregexp.New(`^(deleted:)?[\w.-]+/[\w.-]+$`)
	namespaceID = lazyregexp.New(`^(deleted:)?[\w.-]+$`)
)

func hasSecretEnv(spec *fsm.Spec) bool {
	return slices.ContainsFunc(spec.UseSecrets, func(ref fsm.SecretRef) bool { return ref.Env != "" })
}

// refusedSecrets also checks optional references: the secret may exist by the
// time the task starts.
func (r *rules) refusedSecrets(who cedar.Entity, spec *fsm.Spec) (refused []client.ProblemField) {
	for i, ref := range spec.UseSecrets {
		if why := r.refuses(who, "use", uid(typeSecret, fsm.SecretKey(spec.Shape.Namespace, ref.Name))); why != "" {
			refused = append(refused, client.ProblemField{Location: fmt.Sprintf("use_secrets[%d].name", i), Message: why})
		}
	}
	return refused
}
