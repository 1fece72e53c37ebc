package api

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/lazyregexp"
	"holdfast/fsm"
	"holdfast/node/policy"
)

func (s *server) registerPolicy() {
	register(s, operation{
		id: "get-policy", method: http.MethodGet, path: "/v1/policy", tag: "cluster",
		summary: "Get the grant policy", description: "Returns the custom and built-in Cedar rules.",
		problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
	}, s.getPolicy)
	register(s, operation{
		id: "set-policy", method: http.MethodPost, path: "/v1/policy", tag: "cluster", mutation: true,
		summary:     "Replace the custom rules of the grant policy",
		description: "Takes effect on each node as it applies the change. Rules with syntax errors or unknown names are rejected. Tasks already submitted are not affected.",
		maxBody:     6*fsm.MaxPolicyBytes + 1<<10, body: client.PolicyRequest{},
		problems: []string{client.CodeConflict, client.CodeUnavailable},
	}, s.setPolicy)
}

func (s *server) getPolicy(ctx context.Context, _ *call, in *readInput) (*reply[client.Policy], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	return s.policy(fresh, s.cfg.Backend.State().Policy()), nil
}

func (s *server) policy(fresh Freshness, text string) *reply[client.Policy] {
	p := client.Policy{Text: text, BuiltIn: s.cfg.Grants.BuiltIn(), Index: fresh.Index}
	if s.host != nil && s.host.State.RequireLevel(fsm.PolicyDigestLevel, "").Code == fsm.OK {
		p.Digest = fsm.PolicyDigest(text)
	}
	if g, ok := s.cfg.Grants.(interface{ Warning(text string) string }); ok {
		p.Warning = g.Warning(text)
	}
	return &reply[client.Policy]{fresh, p}
}

func (s *server) setPolicy(ctx context.Context, c *call, in *bodyInput) (*reply[client.Policy], error) {
	var req client.PolicyRequest
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if n := len(req.Text); n > fsm.MaxPolicyBytes {
		return nil, newProblem(client.CodeTooLarge, "the rules have %d bytes, at most %d", n, fsm.MaxPolicyBytes)
	}
	if err := s.cfg.Grants.Validate(req.Text); err != nil {
		return nil, invalidAt("body.text", "%s", err)
	}
	if level, name := policy.FeatureLevel(req.Text); level > fsm.BaseFeatureLevel {
		if p := fromResult(s.host.State.RequireLevel(level, "a rule that names "+name)); p != nil {
			return nil, p
		}
	}
	c.target = fsm.PolicyDigest(req.Text)
	revived := revivedUsers(s.cfg.Backend.State().Policy(), req.Text)
	// Applied here first: whoever sets rules and tries them at the same node must
	// find them in force.
	index, _, err := s.proposeChange(ctx, c, fsm.CmdSetPolicy, in.Key, fsm.SetPolicy{Text: req.Text, IfDigest: req.IfDigest})
	if err != nil {
		return nil, err
	}
	out := s.policy(Freshness{Index: index}, req.Text)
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
