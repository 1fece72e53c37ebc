package identityapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

// A personal token always expires, because it outlasts its user's removal at a provider.
const (
	defaultPersonalTTL = 90 * 24 * time.Hour
	maxPersonalTTL     = 366 * 24 * time.Hour
)

func (s *Routes) registerPersonalTokens(server *core.Server) {
	core.Register(server, core.Operation{
		ID: "create-personal-token", Access: core.ForSubmitter, Namespaced: true, Method: http.MethodPost, Path: "/v1/auth/tokens", Tag: "tokens",
		Summary:     "Create a personal token",
		Description: "The token acts as the signed-in user, with their roles at any time, and ends with their account. Only this response contains its secret.",
		Mutation:    true, Status: http.StatusCreated, Body: client.PersonalTokenRequest{}, Problems: core.AccessProblems,
	}, s.createPersonalToken)
	core.Register(server, core.Operation{
		ID: "list-personal-tokens", Access: core.ForSignedIn, Method: http.MethodGet, Path: "/v1/auth/tokens", Tag: "tokens",
		Summary: "List the caller's personal tokens", Description: "Includes expired tokens. The list is empty for a caller who is no user.",
		Problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
	}, func(ctx context.Context, c *core.Call, in *core.ReadInput) (*core.Reply[client.TokenList], error) {
		return s.tokensWhere(ctx, in, func(t fsm.TokenView) bool { return s.managesToken(c, t) })
	})
	core.Register(server, core.Operation{
		ID: "revoke-personal-token", Access: core.ForSignedIn, Method: http.MethodDelete, Path: "/v1/auth/tokens/{id}", Tag: "tokens",
		Summary: "Revoke a personal token", Description: "A signed-in user revokes any of theirs, and a personal token revokes itself.",
		Mutation: true, Status: http.StatusNoContent, Problems: core.AccessProblems,
	}, s.revokePersonalToken)
	core.Register(server, core.Operation{
		ID: "confirm-personal-token", Access: core.ForSignedIn, Method: http.MethodPost, Path: "/v1/auth/tokens/{id}/confirm", Tag: "tokens",
		Summary: "Confirm a personal token", Description: "A signed-in user makes one of theirs work again after an admin has reset their password.",
		Mutation: true, Status: http.StatusNoContent, Problems: core.AccessProblems,
	}, s.confirmPersonalToken)
}

// managesToken reports whether a token is personal, and the caller is it or its user.
func (s *Routes) managesToken(c *core.Call, t fsm.TokenView) bool {
	if !t.TermsOrZero().Personal {
		return false
	}
	origin, _ := fsm.TokenOrigins.Get(s.state, t.ID)
	return t.ID == c.Token.ID || c.Session != "" && c.Scopes == nil && c.Confined == "" && origin.Owner == c.Principal
}

func (s *Routes) createPersonalToken(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.NewToken], error) {
	var req client.PersonalTokenRequest
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if _, err := s.identity.Self(c.Caller); err != nil {
		return nil, err
	}
	terms, p := s.requestedTerms(&client.TokenRequest{Role: fsm.RoleNone.String(), Namespace: req.Namespace, Restrictions: req.Restrictions})
	f := &problem.Faults{Prefix: "body."}
	f.Text("name", req.Name, 0, maxName)
	ttl := f.Duration("ttl", req.TTL, 0, maxPersonalTTL)
	if p := cmp.Or(p, f.Problem()); p != nil {
		return nil, p
	}
	terms.Personal, terms.Delegated, terms.Namespace = true, true, cmp.Or(terms.Namespace, c.Requested)
	c.ObjectNamespace = tokenReach(terms)
	if err := s.pipe.Check(c.Caller, c.Op.ID, pipeline.Resource{Namespace: terms.Namespace}); err != nil {
		return nil, err
	}
	expires := s.issueTime().Add(cmp.Or(ttl, defaultPersonalTTL))
	return s.issueToken(ctx, c, fsm.CreateToken{Name: req.Name, Role: fsm.RoleNone, Expires: expires.UnixNano(), Terms: &terms}, "personal")
}

// targetOwnToken makes one of the caller's personal tokens the call's target.
func (s *Routes) targetOwnToken(ctx context.Context, c *core.Call, id string) error {
	if _, err := s.Barrier(ctx, core.ReadParams{}); err != nil {
		return err
	}
	t, _ := fsm.FindToken(s.state, id)
	if !s.managesToken(c, t) {
		return problem.New(client.CodeNotFound, "you have no personal token with this ID: see holdfast token list --personal")
	}
	c.Target, c.ObjectNamespace = t.ID, tokenReach(t.TermsOrZero())
	return nil
}

func (s *Routes) confirmPersonalToken(ctx context.Context, c *core.Call, in *revokeInput) (*core.EmptyOutput, error) {
	if err := s.targetOwnToken(ctx, c, in.ID); err != nil {
		return nil, err
	}
	return &core.EmptyOutput{}, s.identity.ConfirmPersonalToken(ctx, c.Caller, in.ID)
}

func (s *Routes) revokePersonalToken(ctx context.Context, c *core.Call, in *revokeInput) (*core.EmptyOutput, error) {
	if err := s.targetOwnToken(ctx, c, in.ID); err != nil {
		return nil, err
	}
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdRevokeToken, in.Key, fsm.RevokeToken{ID: in.ID})
	return &core.EmptyOutput{Freshness: core.Freshness{Index: index}}, err
}
