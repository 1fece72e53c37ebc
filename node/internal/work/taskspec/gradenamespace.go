package taskspec

import (
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

// admitGradeNamespace keeps other work out of the namespaces that exist while the security grade runs,
// because every node admits those. The grade's tokens have its name, and only an admin can issue one that reaches them.
func admitGradeNamespace(c *pipeline.Caller, spec *fsm.Spec) *problem.Error {
	namespace := spec.Shape.Namespace
	if namespace != fsm.GradeNamespace && namespace != fsm.OtherGradeNamespace {
		return nil
	}
	if strings.HasPrefix(c.Principal, "token:") && c.Token.Name == fsm.GradeNamespace {
		return nil
	}
	return problem.New(client.CodeForbidden, "namespace %s is only for the probes of the security grade: choose another", namespace)
}
