package api

import (
	"cmp"
	"context"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/auth"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/ratelimit"
	"holdfast/node/internal/tokenusage"
)

const (
	defaultOverlap = time.Hour
	maxOverlap     = 7 * 24 * time.Hour
)

func init() {
	addRoutes(func(s *server) {
		const description = "The token keeps its ID, and only this response contains its new secret. If the response is lost, repeat the request with the same Idempotency-Key during the overlap."
		register(s, operation{
			id: "rotate-token", access: forAdmin, namespaced: true, method: http.MethodPost, path: "/v1/tokens/{id}/rotate", tag: "tokens",
			summary: "Rotate a token", description: description, mutation: true, body: client.TokenRotation{}, problems: accessProblems,
		}, s.rotateToken)
		register(s, operation{
			id: pipeline.RotateSelf, access: forSignedIn, method: http.MethodPost, path: "/v1/tokens/self/rotate", tag: "tokens",
			summary: "Rotate the calling token", description: description, mutation: true, body: client.TokenRotation{}, problems: accessProblems,
		}, s.rotateOwnToken)
	})
}

// countUse counts requests if the caller is a token.
func (s *server) countUse(c *pipeline.Caller, requests int) {
	if c.Token.ID != "" {
		tokenusage.Feature.Of(s.host).Add(c.Token.ID, requests)
	}
}

// tokenReach returns the namespace that confines a token, or fsm.AllNamespaces.
func tokenReach(t fsm.TokenTerms) string { return cmp.Or(t.Namespace, fsm.AllNamespaces) }

// showTerms adds a token's terms and rotation to its JSON form.
func showTerms(t *client.Token, v fsm.TokenView) {
	terms := v.TermsOrZero()
	t.Namespace, t.RotateEvery, t.RotationDueAt = terms.Namespace, client.Duration(terms.RotateEvery), optionalTime(v.RotationDue())
	if terms.Scopes != nil || terms.Addresses != nil || terms.RatePerMinute > 0 {
		t.Restrictions = &client.TokenRestrictions{Scopes: terms.Scopes, Addresses: terms.Addresses, RatePerMinute: terms.RatePerMinute}
	}
	if r := v.Rotation; r != nil {
		t.RotatedAt, t.OverlapEndsAt = optionalTime(r.At), optionalTime(r.PreviousUntil)
	}
}

// requestedTerms validates what a request asks for beyond a plain token.
func (s *server) requestedTerms(req *client.TokenRequest) (fsm.TokenTerms, *problem) {
	f := &faults{prefix: "body."}
	terms := fsm.TokenTerms{Namespace: req.Namespace, RotateEvery: lasting(f, "rotate_every", req.RotateEvery, 0, fsm.MaxDuration)}
	if err := fsm.ValidateNamespace(fsm.NamespaceName(req.Namespace)); err != nil {
		f.add("namespace", "%s", err)
	}
	if _, builtIn := fsm.ParseRole(req.Role); !builtIn && req.Role != fsm.WorkerRole {
		terms.CustomRole = req.Role
	}
	if r := req.Restrictions; r != nil {
		terms.Scopes = s.expandActions(f, "restrictions.scopes", r.Scopes, false)
		terms.RatePerMinute = int(within(f, "restrictions.rate_per_minute", int64(r.RatePerMinute), 0, ratelimit.MaxLimit))
		for _, given := range r.Addresses {
			prefix, err := pipeline.ParseRange(given)
			if err != nil {
				f.add("restrictions.addresses", "%s", err)
			}
			terms.Addresses = append(terms.Addresses, prefix.String())
		}
	}
	return terms, f.problem()
}

// addTerms completes a new token, and checks that the caller may grant it. The
// token inherits each restriction of the caller that the request leaves out.
func (s *server) addTerms(ctx context.Context, c *call, req *client.TokenRequest, cmd *fsm.CreateToken) error {
	terms, p := s.requestedTerms(req)
	if p != nil {
		return p
	}
	if terms.CustomRole != "" {
		if _, err := s.barrier(ctx, ReadParams{}); err != nil {
			return err
		}
		if !s.hasCustomRole(req.Role) {
			return invalidAt("body.role", "is %.64q, want viewer, submitter, operator, admin, auditor, none, node, worker or a custom role", req.Role)
		}
	}
	if cmd.Role == fsm.RoleNode {
		c.ObjectNamespace = fsm.AllNamespaces
		if !reflect.ValueOf(terms).IsZero() {
			return newProblem(client.CodeInvalid, "this kind of token cannot have a namespace, restrictions or rotation")
		}
		if !c.IsClusterAdmin() {
			return newProblem(client.CodeForbidden, "only a cluster-wide admin without scopes can create a join token, because a node can read the whole state")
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
		s.pipe.Check(c.Caller, c.op.id, pipeline.Resource{Namespace: tokenReach(terms)}),
		s.pipe.MayGrant(c.Caller, req.Role, tokenReach(terms), terms.Scopes...),
		noLooser(terms, own),
	)
}

func (s *server) hasCustomRole(name string) bool {
	_, ok := fsm.CustomRoles.Get(s.host.State, name)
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
		return newProblem(client.CodeForbidden, "a token cannot issue one with more addresses, a higher rate limit or a longer rotation period than its own")
	}
	return nil
}

// visibleToken returns a token that the request sees.
func (s *server) visibleToken(ctx context.Context, c *call, id string) (fsm.TokenView, error) {
	if _, err := s.barrier(ctx, ReadParams{}); err != nil {
		return fsm.TokenView{}, err
	}
	t, ok := s.cfg.Backend.State().TokenByID(id)
	if !ok || !s.sees(c, tokenReach(t.TermsOrZero())) {
		return t, newProblem(client.CodeNotFound, "no token %q", id)
	}
	return t, nil
}

type rotateTokenInput struct {
	Keyed
	ID      string `path:"id" maxLength:"16"` // too short for a whole token, whose secret must not be recorded
	RawBody []byte `contentType:"application/json"`
}

// rotateToken hands the caller another token's secret, so it must hold as much.
func (s *server) rotateToken(ctx context.Context, c *call, in *rotateTokenInput) (*reply[client.NewToken], error) {
	body := &bodyInput{in.Keyed, in.RawBody}
	if in.ID == c.Token.ID {
		return s.rotateOwnToken(ctx, c, body)
	}
	c.target = in.ID
	if err := c.MayIssueCredentials(); err != nil {
		return nil, err
	}
	t, err := s.visibleToken(ctx, c, in.ID)
	if err != nil {
		return nil, err
	}
	terms := t.TermsOrZero()
	if terms.Personal {
		return nil, newProblem(client.CodeForbidden, "token %s is personal, so its secret is for its user alone: let it rotate itself, or revoke it", t.ID)
	}
	if !c.IsClusterAdmin() && (!terms.Delegated || exceeds(t.Expires, c.Token.Expires)) {
		return nil, newProblem(client.CodeForbidden, "token %s was issued by a cluster-wide admin, or outlives yours: let it rotate itself, or ask such an admin", t.ID)
	}
	if err := cmp.Or(s.pipe.MayActAs(c.Caller, &pipeline.Caller{Principal: "token:" + t.ID}), noLooser(terms, c.Token.TermsOrZero())); err != nil {
		return nil, err
	}
	return s.replaceTokenSecret(ctx, c, body, t, nil)
}

func (s *server) rotateOwnToken(ctx context.Context, c *call, in *bodyInput) (*reply[client.NewToken], error) {
	_, bearer, _ := strings.Cut(strings.Join(c.Authorization, ""), " ")
	_, secret, err := auth.ParseToken(bearer)
	if err != nil || c.Token.ID == "" {
		return nil, newProblem(client.CodeInvalid, "this request was not made with an API token: name the token to rotate")
	}
	c.target = c.Token.ID
	if err := s.pipe.Limit(ctx, pipeline.RateAuth, "token:"+c.Token.ID); err != nil { // even a viewer writes to the log here
		return nil, err
	}
	presented := secret.Hash()
	return s.replaceTokenSecret(ctx, c, in, c.Token, &presented)
}

func (s *server) replaceTokenSecret(ctx context.Context, c *call, in *bodyInput, t fsm.TokenView, presented *[32]byte) (*reply[client.NewToken], error) {
	c.ObjectNamespace = tokenReach(t.TermsOrZero())
	var req client.TokenRotation
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	cmd := fsm.RotateToken{ID: t.ID, Overlap: defaultOverlap, Presented: presented}
	if req.Overlap != nil {
		cmd.Overlap = time.Duration(*req.Overlap)
	}
	if cmd.Overlap > maxOverlap {
		return nil, invalidAt("body.overlap", "is %s, at most %s", cmd.Overlap, maxOverlap)
	}
	_, secret, err := auth.NewToken(s.cfg.Rand)
	if err != nil {
		return nil, err
	}
	cmd.Hash = secret.Hash()
	if cmd.Request, err = s.changeID(c, in.Key, cmd.Overlap); err != nil {
		return nil, err
	}
	index, _, err := s.proposeChange(ctx, c, fsm.CmdRotateToken, "", cmd)
	if rotated, ok := s.host.State.TokenByID(t.ID); ok {
		t = rotated
	}
	return &reply[client.NewToken]{Freshness{Index: index}, client.NewToken{Token: s.tokenOf(t), Secret: auth.FormatToken(t.ID, secret)}}, err
}
