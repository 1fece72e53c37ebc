package api

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/node/internal/inprocess"
	"holdfast/node/internal/mcpserver"
	"holdfast/node/internal/oauthserver"
	"holdfast/node/internal/pipeline"
)

func init() { addRoutes((*server).registerMCP) }

func (s *server) registerMCP() {
	mcp := sync.OnceValue(func() *mcpserver.Server { return mcpserver.New(s.host, s.cfg.Version) })
	op := operation{
		id: "use-mcp", access: forSignedIn, method: http.MethodPost, path: oauthserver.ResourcePath, tag: "mcp",
		summary: "Model Context Protocol over streamable HTTP", long: true, rate: pipeline.RateNone, // see admitMCP
		consumes: []string{jsonType}, produces: jsonType, maxBody: mcpserver.MaxBody, problems: []string{client.CodeNotFound},
		description: "Takes an API token or an OAuth access token for MCP.",
	}
	register(s, op, func(ctx context.Context, c *call, in *bodyInput) (*written, error) {
		req, err := s.admitMCP(ctx, c, in)
		if err != nil {
			return nil, err
		}
		mcp().Serve(flushable{c.w}, c.r.WithContext(ctx), req)
		return nil, ctx.Err()
	})
	op.id, op.path, op.summary = "relay-mcp", "/v1/mcp", "Answer one MCP request from a stdio client"
	register(s, op, func(ctx context.Context, c *call, in *bodyInput) (*written, error) {
		req, err := s.admitMCP(ctx, c, in)
		if err != nil {
			return nil, err
		}
		response, err := mcp().Exchange(ctx, req)
		if err == nil {
			c.w.begin(jsonType)
			_, _ = c.w.Write(response) // the caller may be gone
		}
		return nil, err
	})
	register(s, operation{
		id: "get-mcp-health", access: forAnyone, method: http.MethodGet, path: "/mcp/health", tag: "mcp",
		summary: "Whether this server can answer MCP calls", rate: pipeline.RateNone, problems: []string{client.CodeNotFound},
		description: "Responds with 200 when the server is ready for MCP calls, 503 when not, and 404 when MCP is turned off.",
	}, func(ctx context.Context, c *call, in *struct{}) (*readyOutput, error) {
		if err := s.requireMCP(); err != nil {
			return nil, err
		}
		return s.ready(ctx, c, in)
	})
}

// flushable lets http.ResponseController find response.Flush.
type flushable struct{ *response }

func (w flushable) FlushError() error { return w.Flush() }

func (s *server) requireMCP() error {
	if !mcpserver.Enabled.Get(s.host.State) {
		return newProblem(client.CodeNotFound, "MCP is turned off: an admin can run 'holdfast settings set mcp.enabled true'")
	}
	return nil
}

// admitMCP checks the origin, and the rate limit that the body calls for.
func (s *server) admitMCP(ctx context.Context, c *call, in *bodyInput) (_ *mcpserver.Request, err error) {
	_ = c.w.rc.SetReadDeadline(time.Time{}) // the body is here; its deadline would cancel a long call
	if err := s.requireMCP(); err != nil {
		return nil, err
	}
	if origin := c.r.Header.Get("Origin"); origin != "" && !slices.Contains(corsOrigins.Get(s.host.State), origin) {
		s.pipe.Denied(c.Caller, c.op.id, origin, client.CodeForbidden)
		return nil, newProblem(client.CodeForbidden, "origin %.100q is not in the setting http.cors_origins", origin)
	}
	req := mcpserver.Parse(in.RawBody)
	charge := func(class pipeline.RateClass) error {
		allowance, err := s.pipe.Admit(ctx, c.Caller, class)
		setRateHeaders(c.w.Header(), allowance)
		return err
	}
	if req.ToolCalls == 0 {
		err = charge(pipeline.RateGeneral)
	} else {
		err = req.Admit(ctx, func() error { return charge(pipeline.RateMCP) })
	}
	if err != nil {
		return nil, err
	}
	if req.RetryAfter > 0 {
		c.w.Header().Set("Retry-After", strconv.Itoa(int(req.RetryAfter.Seconds())))
	}
	req.Caller, req.IdempotencyKey = c.Caller, in.Key
	req.Template = func(ctx context.Context, name string, customize func(*client.WorkspaceRequest) error) (client.WorkspaceRequest, error) {
		start, _, err := s.useTemplate(ctx, c.Caller, name, customize)
		return start, err
	}
	req.API, err = s.clientFor(c.Caller, true)
	return req, err
}

// clientFor returns a client that calls this server as the caller. The credential
// stays in this process. If the request was counted against a rate limit, its steps are not.
func (s *server) clientFor(c *pipeline.Caller, counted bool) (*client.Client, error) {
	cfg := client.Config{Addrs: []string{"this-server:0"}, Namespace: c.Requested}
	cfg.Retry.Attempts = 3 // outlasts an election; after that another server should try
	return client.NewWithTransport(cfg, inprocess.Transport(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr, r.Header["Authorization"] = c.Source, c.Authorization
		if counted {
			r = r.WithContext(pipeline.WithParent(r.Context(), c))
		}
		s.ServeHTTP(w, r)
	}))
}
