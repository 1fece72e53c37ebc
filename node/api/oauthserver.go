package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"holdfast/client"
	"holdfast/node/internal/oauthserver"
	"holdfast/node/internal/pipeline"
)

// oauthTimeout bounds one step, which may call an identity provider.
const oauthTimeout = 30 * time.Second

func init() { addRoutes((*server).registerOAuthServer) }

func (s *server) registerOAuthServer() {
	svc, form := oauthserver.Feature.Of(s.host), []string{"application/x-www-form-urlencoded"}
	s.oauthJSON(operation{id: "get-mcp-metadata", description: "Returns the RFC 9728 metadata of the MCP endpoint.", path: "/.well-known/oauth-protected-resource/mcp", summary: "Protected resource metadata"}, svc.ResourceMetadata)
	s.oauthJSON(operation{id: "get-oauth-metadata", description: "Returns the RFC 8414 metadata of the cluster's OAuth server.", path: "/.well-known/oauth-authorization-server", summary: "Authorization server metadata"}, svc.Metadata)
	s.oauthJSON(operation{id: "register-client", description: "Implements the dynamic client registration of RFC 7591.", path: "/oauth/register", summary: "Register an OAuth client", consumes: []string{jsonType}, status: http.StatusCreated}, svc.Register)
	s.oauthJSON(operation{id: "redeem-grant", description: "A code needs its PKCE verifier.", path: "/oauth/token", summary: "Exchange a code or refresh token", consumes: form}, svc.Token)
	s.oauthPage(operation{id: "start-authorization", description: "A browser opens it at the start of the authorization code flow.", path: "/oauth/authorize", summary: "Sign-in page for an OAuth client"}, svc.Start)
	s.oauthPage(operation{id: "submit-authorization", description: "Takes the forms of the sign-in page.", path: "/oauth/authorize", summary: "Sign in or consent", consumes: form}, svc.Submit)
	s.oauthPage(operation{id: "resume-authorization", description: "Continues the sign-in page's flow.", path: "/oauth/callback", summary: "Return from an identity provider"}, svc.Callback)
}

// registerOAuth adds a public route: a POST if it consumes a body, otherwise a GET.
func registerOAuth[O any](s *server, op operation, h func(context.Context, *call, []byte) (*O, error)) {
	op.access, op.tag, op.rawQuery, op.maxBody = forAnyone, "mcp", true, 16<<10
	op.problems = []string{client.CodeNotFound, client.CodeUnavailable}
	serve := func(ctx context.Context, c *call, body []byte) (*O, error) {
		if err := s.requireMCP(); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, oauthTimeout)
		defer cancel()
		return h(ctx, c, body)
	}
	if op.consumes == nil {
		op.method = http.MethodGet
		register(s, op, func(ctx context.Context, c *call, _ *struct{}) (*O, error) { return serve(ctx, c, nil) })
		return
	}
	op.method = http.MethodPost
	register(s, op, func(ctx context.Context, c *call, in *bodyInput) (*O, error) { return serve(ctx, c, in.RawBody) })
}

type oauthOutput struct {
	Status int
	Body   any
}

func (s *server) oauthJSON(op operation, h func(context.Context, *pipeline.Caller, []byte) (any, error)) {
	registerOAuth(s, op, func(ctx context.Context, c *call, body []byte) (*oauthOutput, error) {
		response, err := h(ctx, c.Caller, body)
		if refusal, ok := errors.AsType[*oauthserver.Error](err); ok {
			return &oauthOutput{http.StatusBadRequest, refusal}, nil
		}
		return &oauthOutput{cmp.Or(op.status, http.StatusOK), response}, err
	})
}

func (s *server) oauthPage(op operation, h func(context.Context, *pipeline.Caller, []byte) (oauthserver.Page, error)) {
	op.produces = "text/html"
	registerOAuth(s, op, func(ctx context.Context, c *call, body []byte) (*written, error) {
		page, err := h(ctx, c.Caller, body)
		if refusal, ok := errors.AsType[*oauthserver.Error](err); ok {
			return nil, page.Write(c.w, http.StatusBadRequest, refusal.Description)
		}
		if p := asProblem(err); p != nil {
			s.logFailure(c, p)
			p.setHeaders(c.w.Header())
			return nil, page.Write(c.w, p.Status, p.Detail)
		}
		return nil, page.Write(c.w, http.StatusOK, "")
	})
}

// offerOAuth tells an MCP client without a valid token where to get one.
func (s *server) offerOAuth(c *call, p *problem) {
	if p.Status == http.StatusUnauthorized && c.r.URL.Path == oauthserver.ResourcePath {
		c.w.Header().Set("WWW-Authenticate", oauthserver.Challenge(c.r))
	}
}
