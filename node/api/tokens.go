package api

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/tokenusage"
)

// What a join token takes where the request says nothing: short and once.
const (
	defaultJoinTTL  = time.Hour
	defaultJoinUses = 1
	maxUses         = 10_000
)

func (s *server) registerTokens() {
	register(s, operation{
		id: "list-tokens", access: forAuditor, method: http.MethodGet, path: "/v1/tokens", tag: "tokens", namespaced: true,
		summary: "List tokens", description: "Includes expired tokens. Secrets are never returned.",
		problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
	}, s.listTokens)
	register(s, operation{
		id: "create-token", access: forAdmin, method: http.MethodPost, path: "/v1/tokens", tag: "tokens", namespaced: true, mutation: true, status: http.StatusCreated,
		summary: "Create a token",
		description: "Only this response contains the secret, because the cluster stores just its hash. Idempotency-Key is " +
			"therefore ignored; if the response is lost, create another token and revoke the first.",
		maxBody: 4 << 10, body: client.TokenRequest{},
		problems: []string{client.CodeConflict, client.CodeUnavailable},
	}, s.createToken)
	register(s, operation{
		id: "revoke-token", access: forAdmin, method: http.MethodDelete, path: "/v1/tokens/{id}", tag: "tokens", namespaced: true, mutation: true, status: http.StatusNoContent,
		summary: "Revoke a token", description: "Each node rejects the token as soon as it has applied the change.",
		problems: []string{client.CodeNotFound, client.CodeUnavailable},
	}, s.revokeToken)
}

func (s *server) listTokens(ctx context.Context, c *call, in *readInput) (*reply[client.TokenList], error) {
	return s.tokensWhere(ctx, in, func(v fsm.TokenView) bool { return s.sees(c, tokenReach(v.TermsOrZero())) })
}

func (s *server) tokensWhere(ctx context.Context, in *readInput, listed func(fsm.TokenView) bool) (*reply[client.TokenList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	out := &reply[client.TokenList]{Freshness: fresh, Body: client.TokenList{Tokens: []client.Token{}, Index: fresh.Index}}
	var usage map[string]fsm.TokenUsage
	if s.host.Has(tokenusage.Feature) {
		usage = tokenusage.Feature.Of(s.host).Totals(ctx)
	}
	for _, v := range s.cfg.Backend.State().Tokens() {
		if listed(v) {
			t := s.tokenOf(v)
			t.UseCount, t.LastUsedAt = usage[v.ID].Count, optionalTime(usage[v.ID].LastUsed)
			out.Body.Tokens = append(out.Body.Tokens, t)
		}
	}
	return out, nil
}

func (s *server) tokenOf(v fsm.TokenView) client.Token {
	t := client.Token{ID: v.ID, Name: v.Name, Role: v.RoleName(), CreatedAt: timeOf(v.CreatedAt), ExpiresAt: optionalTime(v.Expires)}
	showTerms(&t, v)
	origin, _ := fsm.TokenOrigins.Get(s.host.State, v.ID)
	t.CreatedBy, t.Owner, t.Personal = origin.Creator, origin.Owner, v.TermsOrZero().Personal
	if name, isUser := strings.CutPrefix(t.Owner, "user:"); isUser {
		u, ok := fsm.Users.Get(s.host.State, name)
		t.OwnerGone = !ok || u.Disabled
	} else {
		t.OwnerGone = strings.HasPrefix(t.Owner, fsm.FormerPrincipal(""))
	}
	if v.Role == fsm.RoleNode && v.Uses > 0 {
		left := int(v.Uses) - int(v.Used)
		t.UsesLeft = &left
	}
	return t
}

func (s *server) createToken(ctx context.Context, c *call, in *bodyInput) (*reply[client.NewToken], error) {
	if err := c.MayIssueCredentials(); err != nil {
		return nil, err
	}
	var req client.TokenRequest
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	cmd, p := tokenCommand(&req, s.cfg.Now())
	if p != nil {
		return nil, p
	}
	if err := s.addTerms(ctx, c, &req, &cmd); err != nil {
		return nil, err
	}
	if req.Role == fsm.WorkerRole {
		cmd.Terms = &fsm.TokenTerms{Worker: true}
	}
	return s.issueToken(ctx, c, cmd, req.Role)
}

// issueToken gives a checked token its ID and secret, and stores it.
func (s *server) issueToken(ctx context.Context, c *call, cmd fsm.CreateToken, kind string) (*reply[client.NewToken], error) {
	if s.host.State.RequireLevel(fsm.TokenOrigins.Level, "").Code == fsm.OK {
		cmd.Creator = c.Principal
	}
	var text string
	var err error
	if cmd.ID, cmd.Hash, text, err = s.cfg.Minter.Mint(cmd.Role == fsm.RoleNode); err != nil {
		return nil, err
	}
	c.target = cmd.ID + " " + kind
	if cmd.Terms != nil && cmd.Terms.Namespace != "" {
		c.target += " in " + cmd.Terms.Namespace
	}
	if cmd.Name != "" { // no list has it any more once the token is revoked
		c.target += " " + strconv.Quote(cmd.Name)
	}
	index, _, err := s.proposeChange(ctx, c, fsm.CmdCreateToken, "", cmd)
	if err != nil {
		return nil, err
	}
	view := fsm.TokenView{ID: cmd.ID, Name: cmd.Name, Role: cmd.Role, Expires: cmd.Expires, Uses: cmd.Uses, Terms: cmd.Terms, CreatedAt: s.cfg.Now().UnixNano()}
	if v, ok := s.cfg.Backend.State().TokenByID(cmd.ID); ok {
		view = v
	}
	return &reply[client.NewToken]{Freshness{Index: index}, client.NewToken{Token: s.tokenOf(view), Secret: text}}, nil
}

// tokenCommand checks a request and fills in what it leaves out.
func tokenCommand(req *client.TokenRequest, now time.Time) (fsm.CreateToken, *problem) {
	f := &faults{prefix: "body."}
	role, builtIn := numberOf[fsm.Role](roleNames, req.Role)
	if req.Role == fsm.WorkerRole {
		role = fsm.RoleNode
	} else if !builtIn {
		role = fsm.RoleNone // addTerms checks the custom role
	}
	if req.Role == "" {
		f.add("role", "is required: see holdfast role list")
	}
	text(f, "name", req.Name, 0, maxName)
	ttl := lasting(f, "ttl", req.TTL, 0, fsm.MaxDuration)
	uses := within(f, "uses", int64(req.Uses), 0, maxUses)
	if role == fsm.RoleNode {
		if ttl == 0 {
			ttl = defaultJoinTTL
		}
		if uses == 0 {
			uses = defaultJoinUses
		}
	} else if uses != 0 {
		f.add("uses", "applies only to join tokens (role node or worker)")
	}
	cmd := fsm.CreateToken{Name: req.Name, Role: role, Uses: uint32(uses)}
	if ttl > 0 {
		cmd.Expires = now.Add(ttl).UnixNano()
	}
	return cmd, f.problem()
}

type revokeInput struct {
	Keyed
	ID string `path:"id" maxLength:"128"`
}

func (s *server) revokeToken(ctx context.Context, c *call, in *revokeInput) (*emptyOutput, error) {
	if strings.Contains(in.ID, "_") { // a whole token: its secret must not be recorded
		return nil, invalidAt("path.id", "is not a token ID: use the ten characters between hf_ and the next _")
	}
	c.target = in.ID
	if c.Requested != "" || !s.sees(c, fsm.AllNamespaces) {
		if _, err := s.visibleToken(ctx, c, in.ID); err != nil {
			return nil, err
		}
	}
	if t, ok := s.cfg.Backend.State().TokenByID(in.ID); ok {
		c.ObjectNamespace = tokenReach(t.TermsOrZero())
	}
	// Applied here first: whoever revokes a token and tries it at the same
	// node must find it dead.
	index, _, err := s.proposeChange(ctx, c, fsm.CmdRevokeToken, in.Key, fsm.RevokeToken{ID: in.ID})
	if err != nil {
		return nil, err
	}
	return &emptyOutput{Freshness{Index: index}}, nil
}
