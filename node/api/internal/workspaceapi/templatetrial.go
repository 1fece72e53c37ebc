package workspaceapi

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/e2b"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/workspace"
)

// tryTemplate refuses a template from which no sandbox can start. The notice
// says what it lacks, or why it could not be tried.
func (s *Routes) tryTemplate(ctx context.Context, c *core.Call, t fsm.Template, spec *fsm.Spec) (notice string, _ *problem.Error) {
	if !workspace.AnyNodeSuits(s.Host.State, &spec.Shape) {
		return "", problem.InvalidAt("body.spec", "no node could run a sandbox of this template: %s", s.specs.WhyQueued(&spec.Shape))
	}
	shown, err := showTemplate(t)
	if err != nil || !e2b.NeedsTrial(&shown.Spec) {
		return "", problem.From(err)
	}
	api, err := s.ClientFor(c.Caller, true)
	if err == nil {
		notice, err = e2b.Try(ctx, api, t.Name, shown.Spec, t.Blob)
	}
	if unusable, ok := errors.AsType[*e2b.UnusableError](err); ok {
		return "", problem.InvalidAt("body.spec", "%s", unusable.Reason)
	}
	if err != nil && ctx.Err() == nil {
		return "the template was not tried: " + err.Error(), nil
	}
	return notice, problem.From(ctx.Err())
}

// hostsNotice warns of hosts that the policy does not let every submitter use.
func (s *Routes) hostsNotice(spec *fsm.Spec) string {
	hostsOnly := &fsm.Spec{AllowHosts: spec.AllowHosts, Shape: fsm.Shape{Namespace: spec.Shape.Namespace}}
	if len(spec.AllowHosts) == 0 || len(s.specs.Grants.Check("", fsm.RoleSubmitter, hostsOnly)) == 0 {
		return ""
	}
	return fmt.Sprintf("only callers whom the policy permits its hosts can use the template; for the namespace's submitters, an admin can run: holdfast policy permit-host --namespace %s '%s'",
		fsm.NamespaceName(spec.Shape.Namespace), strings.Join(spec.AllowHosts, "' '"))
}
