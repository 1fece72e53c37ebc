package clusterapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/lazyregexp"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/policy"
)

func (s *Routes) registerPolicy(server *core.Server) {
	core.Register(server, core.Operation{
		ID: "get-policy", Method: http.MethodGet, Path: "/v1/policy", Tag: "cluster",
		Summary: "Get the grant policy", Description: "Returns the custom and built-in Cedar rules.",
		Problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
	}, s.getPolicy)
	core.Register(server, core.Operation{
		ID: "set-policy", Method: http.MethodPost, Path: "/v1/policy", Tag: "cluster", Mutation: true,
		Summary:     "Replace the custom rules of the grant policy",
		Description: "Takes effect on each node as it applies the change. Rules with syntax errors or unknown names are rejected. Tasks already submitted are affected only by a rule that forbids a secret, a mount or a prefix.",
		MaxBody:     6*fsm.MaxPolicyBytes + 1<<10, Body: client.PolicyRequest{},
		Problems: []string{client.CodeConflict, client.CodeUnavailable},
	}, s.setPolicy)
}

func (s *Routes) getPolicy(ctx context.Context, _ *core.Call, in *core.ReadInput) (*core.Reply[client.Policy], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	return s.policy(fresh, s.backendState().Policy()), nil
}

func (s *Routes) policy(fresh core.Freshness, text string) *core.Reply[client.Policy] {
	p := client.Policy{Text: text, BuiltIn: s.grants.BuiltIn(), Index: fresh.Index}
	if s.state.RequireLevel(fsm.PolicyDigestLevel, "").Code == fsm.OK {
		p.Digest = fsm.PolicyDigest(text)
	}
	if g, ok := s.grants.(interface{ Warning(text string) string }); ok {
		p.Warning = g.Warning(text)
	}
	return &core.Reply[client.Policy]{Freshness: fresh, Body: p}
}

func (s *Routes) setPolicy(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.Policy], error) {
	var req client.PolicyRequest
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if n := len(req.Text); n > fsm.MaxPolicyBytes {
		return nil, problem.New(client.CodeTooLarge, "the rules have %d bytes, at most %d", n, fsm.MaxPolicyBytes)
	}
	if err := s.grants.Validate(req.Text); err != nil {
		return nil, problem.InvalidAt("body.text", "%s", err)
	}
	if level, name := policy.FeatureLevel(req.Text); level > fsm.BaseFeatureLevel {
		if p := problem.FromResult(s.state.RequireLevel(level, "a rule that names "+name)); p != nil {
			return nil, p
		}
	}
	c.Target = fsm.PolicyDigest(req.Text)
	revived := revivedUsers(s.backendState().Policy(), req.Text)
	forgotten := policy.ForgottenForbids(s.backendState().Policy(), req.Text)
	// Applied here first: whoever sets rules and tries them at the same node must
	// find them in force.
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdSetPolicy, in.Key, fsm.SetPolicy{Text: req.Text, IfDigest: req.IfDigest})
	if err != nil {
		return nil, err
	}
	if forgotten > 0 {
		c.W.Header().Set(client.NoticeHeader, fmt.Sprintf("these rules replace all earlier ones, so %d forbid rule(s) no longer apply: "+
			"to keep them, run 'holdfast policy rollback', and add your rules to the output of 'holdfast policy show'", forgotten))
	}
	out := s.policy(core.Freshness{Index: index}, req.Text)
	if len(revived) > 0 {
		out.Body.Warning = strings.TrimSpace(out.Body.Warning + " These rules name deleted users, and apply to any new user of the same name: " + strings.Join(revived, ", "))
	}
	return out, nil
}

var formerPrincipalPattern = lazyregexp.New(`"` + fsm.FormerPrincipal("") + `([^"]+)"`)

// revivedUsers returns the users who were deleted under the old rules, and whom the new
// ones name again, as a file that was not updated does.
func revivedUsers(old, text string) (names []string) {
	for _, match := range formerPrincipalPattern().FindAllStringSubmatch(old, -1) {
		principal := fsm.User{Name: match[1]}.Principal()
		if strings.Contains(text, `"`+principal+`"`) && !slices.Contains(names, principal) {
			names = append(names, principal)
		}
	}
	return names
}
