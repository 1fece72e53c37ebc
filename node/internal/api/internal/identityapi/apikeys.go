package identityapi

import (
	"cmp"
	"context"
	"net/http"
	"reflect"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/auth"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/security/ratelimit"
)

const (
	defaultOverlap = time.Hour
	maxOverlap     = 7 * 24 * time.Hour
)

func (s *Routes) registerTokenRotation(server *core.Server) {
	const description = "The token keeps its ID, and only this response contains its new secret. If the response is lost, repeat the request with the same Idempotency-Key during the overlap. Without an overlap, the keys that the token has issued are suspended."
	core.Register(server, core.Operation{
		ID: "rotate-token", Access: core.ForAdmin, Namespaced: true, Method: http.MethodPost, Path: "/v1/tokens/{id}/rotate", Tag: "tokens",
		Summary: "Rotate a token", Description: description, Mutation: true, Body: client.TokenRotation{}, Problems: core.AccessProblems,
	}, s.rotateToken)
	core.Register(server, core.Operation{
		ID: pipeline.RotateSelf, Access: core.ForSignedIn, Method: http.MethodPost, Path: "/v1/tokens/self/rotate", Tag: "tokens",
		Summary: "Rotate the calling token", Description: description, Mutation: true, Body: client.TokenRotation{}, Problems: core.AccessProblems,
	}, s.rotateOwnToken)
}

// tokenReach returns the namespace that confines a token, or fsm.AllNamespaces.
func tokenReach(t fsm.TokenTerms) string { return cmp.Or(t.Namespace, fsm.AllNamespaces) }

// showTerms adds a token's terms and rotation to its JSON form.
func showTerms(t *client.Token, v fsm.TokenView) {
	terms := v.TermsOrZero()
	t.Namespace, t.RotateEvery, t.RotationDueAt = terms.Namespace, client.Duration(terms.RotateEvery), display.OptionalTime(v.RotationDue())
	if terms.Scopes != nil || terms.Addresses != nil || terms.RatePerMinute > 0 {
		t.Restrictions = &client.TokenRestrictions{Scopes: terms.Scopes, Addresses: terms.Addresses, RatePerMinute: terms.RatePerMinute}
	}
	if r := v.Rotation; r != nil {
		t.RotatedAt, t.OverlapEndsAt = display.OptionalTime(r.At), display.OptionalTime(r.PreviousUntil)
	}
}

// requestedTerms validates what a request asks for beyond a plain token.
func (s *Routes) requestedTerms(req *client.TokenRequest) (fsm.TokenTerms, *problem.Error) {
	f := &problem.Faults{Prefix: "body."}
	terms := fsm.TokenTerms{Namespace: req.Namespace, RotateEvery: f.Duration("rotate_every", req.RotateEvery, 0, fsm.MaxDuration)}
	if err := fsm.ValidateNamespace(fsm.NamespaceName(req.Namespace)); err != nil {
		f.Add("namespace", "%s", err)
	}
	if _, builtIn := fsm.ParseRole(req.Role); !builtIn && req.Role != fsm.WorkerRole {
		terms.CustomRole = req.Role
	}
	if r := req.Restrictions; r != nil {
		terms.Scopes = s.expandActions(f, "restrictions.scopes", r.Scopes, false)
		terms.RatePerMinute = int(f.Within("restrictions.rate_per_minute", int64(r.RatePerMinute), 0, ratelimit.MaxLimit))
		for _, given := range r.Addresses {
			prefix, err := pipeline.ParseRange(given)
			if err != nil {
				f.Add("restrictions.addresses", "%s", err)
			}
			terms.Addresses = append(terms.Addresses, prefix.String())
		}
	}
	return terms, f.Problem()
}

// addTerms completes a new token, and checks that the caller may grant it. The
// token inherits each restriction of the caller that the request leaves out.
func (s *Routes) addTerms(ctx context.Context, c *core.Call, req *client.TokenRequest, cmd *fsm.CreateToken) error {
	terms, p := s.requestedTerms(req)
	if p != nil {
		return p
	}
	if terms.CustomRole != "" {
		if _, err := s.Barrier(ctx, core.ReadParams{}); err != nil {
			return err
		}
		if !s.hasCustomRole(req.Role) {
			return problem.InvalidAt("body.role", "is %.64q, want viewer, submitter, operator, admin, auditor, none, node, worker or a custom role", req.Role)
		}
	}
	if cmd.Role == fsm.RoleNode {
		c.ObjectNamespace = fsm.AllNamespaces
		if !reflect.ValueOf(terms).IsZero() {
			return problem.New(client.CodeInvalid, "this kind of token cannot have a namespace, restrictions or rotation")
		}
		if !c.IsClusterAdmin() {
			return problem.New(client.CodeForbidden, "only a cluster-wide admin without scopes can create a join token, because a node can read the whole state")
		}
		return nil
	}
	own := c.Token.TermsOrZero()
	terms.Namespace = cmp.Or(terms.Namespace, c.Requested, c.Confined)
	c.ObjectNamespace = tokenReach(terms)
	terms.RatePerMinute, terms.RotateEvery = cmp.Or(terms.RatePerMinute, own.RatePerMinute), cmp.Or(terms.RotateEvery, own.RotateEvery)
	if terms.Addresses == nil {
		terms.Addresses = own.Addresses
	}
	if terms.Delegated = !c.IsClusterAdmin(); terms.Delegated && exceeds(cmd.Expires, c.Token.Expires) {
		cmd.Expires = c.Token.Expires
	}
	if !reflect.ValueOf(terms).IsZero() {
		cmd.Terms = &terms
	}
	return cmp.Or(
		s.pipe.Check(c.Caller, c.Op.ID, pipeline.Resource{Namespace: tokenReach(terms)}),
		s.pipe.MayGrant(c.Caller, req.Role, tokenReach(terms), terms.Scopes...),
		noLooser(terms, own),
	)
}

func (s *Routes) hasCustomRole(name string) bool {
	_, ok := fsm.CustomRoles.Get(s.state, name)
	return ok
}

// exceeds compares two limits for which zero means none.
func exceeds[T ~int | ~int64](limit, bound T) bool {
	return bound != 0 && (limit == 0 || limit > bound)
}

// noLooser refuses terms through which a token would escape its own.
func noLooser(terms, own fsm.TokenTerms) error {
	outside := func(given string) bool {
		inner, _ := pipeline.ParseRange(given)
		return !slices.ContainsFunc(own.Addresses, func(allowed string) bool {
			outer, _ := pipeline.ParseRange(allowed)
			return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
		})
	}
	if exceeds(terms.RatePerMinute, own.RatePerMinute) || exceeds(terms.RotateEvery, own.RotateEvery) ||
		own.Addresses != nil && (terms.Addresses == nil || slices.ContainsFunc(terms.Addresses, outside)) {
		return problem.New(client.CodeForbidden, "a token cannot issue one with more addresses, a higher rate limit or a longer rotation period than its own")
	}
	return nil
}

// visibleToken returns a token that the request sees.
func (s *Routes) visibleToken(ctx context.Context, c *core.Call, id string) (fsm.TokenView, error) {
	if _, err := s.Barrier(ctx, core.ReadParams{}); err != nil {
		return fsm.TokenView{}, err
	}
	t, ok := s.state.TokenByID(id)
	if !ok || !s.Sees(c, tokenReach(t.TermsOrZero())) {
		return t, problem.New(client.CodeNotFound, "no token %q", id)
	}
	return t, nil
}

type rotateTokenInput struct {
	core.Keyed
	ID      string `path:"id" maxLength:"16"` // too short for a whole token, whose secret must not be recorded
	RawBody []byte `contentType:"application/json"`
}

// rotateToken hands the caller another token's secret, so it must hold as much.
func (s *Routes) rotateToken(ctx context.Context, c *core.Call, in *rotateTokenInput) (*core.Reply[client.NewToken], error) {
	body := &core.BodyInput{Keyed: in.Keyed, RawBody: in.RawBody}
	if in.ID == c.Token.ID {
		return s.rotateOwnToken(ctx, c, body)
	}
	c.Target = in.ID
	if err := c.MayIssueCredentials(); err != nil {
		return nil, err
	}
	t, err := s.visibleToken(ctx, c, in.ID)
	if err != nil {
		return nil, err
	}
	terms := t.TermsOrZero()
	if terms.Personal {
		return nil, problem.New(client.CodeForbidden, "token %s is personal, so its secret is for its user alone: let it rotate itself, or revoke it", t.ID)
	}
	if !c.IsClusterAdmin() && (!terms.Delegated || exceeds(t.Expires, c.Token.Expires)) {
		return nil, problem.New(client.CodeForbidden, "token %s was issued by a cluster-wide admin, or outlives yours: let it rotate itself, or ask such an admin", t.ID)
	}
	if err := cmp.Or(s.pipe.MayActAs(c.Caller, &pipeline.Caller{Principal: "token:" + t.ID}), noLooser(terms, c.Token.TermsOrZero())); err != nil {
		return nil, err
	}
	return s.replaceTokenSecret(ctx, c, body, t, nil)
}

func (s *Routes) rotateOwnToken(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.NewToken], error) {
	presented, sent := c.PresentedSecret()
	if !sent || c.Token.ID == "" {
		return nil, problem.New(client.CodeInvalid, "this request was not made with an API token: name the token to rotate")
	}
	c.Target = c.Token.ID
	if err := s.pipe.Limit(ctx, pipeline.RateAuth, "token:"+c.Token.ID); err != nil { // even a viewer writes to the log here
		return nil, err
	}
	return s.replaceTokenSecret(ctx, c, in, c.Token, &presented)
}

func (s *Routes) replaceTokenSecret(ctx context.Context, c *core.Call, in *core.BodyInput, t fsm.TokenView, presented *[32]byte) (*core.Reply[client.NewToken], error) {
	c.ObjectNamespace = tokenReach(t.TermsOrZero())
	var req client.TokenRotation
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	cmd := fsm.RotateToken{ID: t.ID, Overlap: defaultOverlap, Presented: presented}
	if req.Overlap != nil {
		cmd.Overlap = time.Duration(*req.Overlap)
	}
	if cmd.Overlap > maxOverlap {
		return nil, problem.InvalidAt("body.overlap", "is %s, at most %s", cmd.Overlap, maxOverlap)
	}
	_, secret, err := auth.NewToken(s.rand)
	if err != nil {
		return nil, err
	}
	cmd.Hash = secret.Hash()
	if cmd.Request, err = s.ChangeID(c, in.Key, cmd.Overlap); err != nil {
		return nil, err
	}
	before := s.state.View()
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdRotateToken, "", cmd)
	if err == nil && cmd.Overlap == 0 {
		c.AddNotice(s.identity.SuspensionNotice(ctx, c.Caller, before))
	}
	if rotated, ok := s.state.TokenByID(t.ID); ok {
		t = rotated
	}
	return &core.Reply[client.NewToken]{Freshness: core.Freshness{Index: index}, Body: client.NewToken{Token: s.tokenOf(t), Secret: auth.FormatToken(t.ID, secret)}}, err
}
