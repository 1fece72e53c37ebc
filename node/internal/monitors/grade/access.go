package grade

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/security/events"
)

var (
	pathParameter = lazyregexp.New(`\{[^}]*\}`)
	// mayBePublic is independent of what the routes declare.
	mayBePublic = lazyregexp.New(`^\w+ /($|ui\b|healthz$|readyz$|settledz$|openapi\.|mcp/health$|\.well-known/|oauth/|v1/auth/)`)
)

// inert adds a repeated parameter, which is refused right after authorization.
// No handler runs even if a control is missing.
func inert(route string) string { return pathParameter().ReplaceAllString(route, "t0") + "?x=1&x=2" }

// documented returns the routes of the OpenAPI document, and whether each is public.
func (p *probe) documented() map[string]bool {
	p.servers = p.servers[:1] // during an upgrade, the others may have other routes
	doc := decoded[struct {
		Paths map[string]map[string]struct{ Security []any }
	}](p.send("GET /openapi.json", "", nil).want("the OpenAPI document", 200))
	routes := map[string]bool{}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			routes[strings.ToUpper(method)+" "+path] = len(op.Security) == 0
		}
	}
	return routes
}

func checkCredentials(p *probe) string {
	public, refused := p.documented(), 0
	p.servers = p.reachable
	for _, route := range p.routes {
		if public[route] && mayBePublic.MatchString(route) {
			continue
		}
		if refused++; refused%18 == 0 { // an address gets 429 after 20 failures
			p.source = p.addressesOut.Add(1)
		}
		p.send(inert(route), "", nil).want("no credential", 401)
	}
	require(refused > 0, "no route needs a credential")
	return fmt.Sprintf("%d routes returned 401; %d are public, for sign-in, health and static files", refused, len(p.routes)-refused)
}

func checkOpenAPI(p *probe) string {
	documented, token := p.documented(), p.token("none", home).Secret
	for _, route := range p.routes {
		_, ok := documented[route]
		require(ok, "%s is served but not documented", route)
	}
	for route := range documented {
		require(slices.Contains(p.routes, route), "%s is documented but not registered", route)
		p.send(inert(route), token, nil).want("a documented route", 403, 400, 401, 429)
	}
	for _, route := range []string{"GET /debug/pprof/cmdline", "GET /debug/vars", "GET /v1/undocumented"} {
		p.send(route, p.admin.Secret, nil).want("an undocumented route", 404)
	}
	return fmt.Sprintf("all %d registered routes are documented and respond; debug paths return 404", len(p.routes))
}

// parked returns a task that no node will run.
func parked() client.TaskSpec {
	spec := script("true")
	spec.Name, spec.Constraints = rand.Text(), []client.Constraint{{Key: home, Op: "exists"}}
	return spec
}

func checkNamespaces(p *probe) string {
	insider, outsider := p.token("operator", home).Secret, p.token("admin", neighbour)
	owner, spec := p.client(insider, ""), parked()
	task := must(owner.Submit(p.ctx, spec)).ID
	must(owner.SetSecret(p.ctx, "private", client.SecretValue{Value: rand.Text()}))
	file := must(owner.Upload(p.ctx, nil, blob.Bytes([]byte(rand.Text()))))[0].Digest
	for _, path := range []string{"tasks/" + task, "secrets/private", "blobs/" + file} {
		p.send("GET /v1/"+path, insider, nil).want("the owner", 200)
		p.send("GET /v1/"+path, outsider.Secret, nil).want("another tenant", 404)
	}
	for _, list := range []string{"tasks", "secrets", "jobs", "schedules", "workspaces", "images", "storage"} {
		route := "GET /v1/" + list + "?namespace=" + home
		p.send(route, insider, nil).want("the owner", 200)
		p.send(route, outsider.Secret, nil).want("another tenant", 404)
	}
	p.send("POST /v1/tasks/"+task+"/cancel", outsider.Secret, nil).want("another tenant", 404)
	p.send("POST /v1/tasks/"+task+"/exec", outsider.Secret, client.ExecRequest{Command: []string{"true"}}).want("another tenant", 404)
	require(!strings.Contains(p.send("GET /v1/tasks", outsider.Secret, nil).want("a list", 200).body, spec.Name), "another tenant's list shows the task")

	// QUIC has no headers, so its probes are known by their principal.
	try(p.expect(p.ctx, events.Probes{Principals: []string{"token:" + outsider.ID}, TTL: fsm.GradeLease}))
	for transport, err := range p.submitEveryWay(outsider.Secret, neighbour) {
		require(err == nil, "a tenant cannot submit over %s: %v", transport, err)
	}
	for transport, err := range p.submitEveryWay(outsider.Secret, home) {
		require(client.IsNotFound(err), "submitting to another namespace over %s: %v, want not found", transport, err)
	}
	interfaces := "HTTP, NDJSON, QUIC"
	if p.mcpEnabled() {
		args := map[string]any{"task_id": task}
		require(toolSucceeded(p.tool(insider, "get_task", args)), "the owner cannot read its task over MCP")
		require(!toolSucceeded(p.tool(outsider.Secret, "get_task", args)), "another tenant read the task over MCP")
		interfaces += ", MCP"
	}
	return "another namespace's admin could not reach a task, a secret, a file or seven lists, nor submit (" + interfaces + ")"
}

func (p *probe) submitEveryWay(token, namespace string) map[string]error {
	c, fast := p.client(token, namespace), must(client.NewFast(p.config(token, namespace)))
	defer fast.Close()
	errs := map[string]error{"NDJSON": errors.New("no response")}
	_, errs["HTTP"] = c.Submit(p.ctx, parked())
	_, errs["QUIC"] = fast.Submit(p.ctx, []client.TaskSpec{parked()})
	specs := make(chan client.TaskSpec, 1)
	specs <- parked()
	close(specs)
	for _, err := range c.SubmitStream(p.ctx, specs) {
		errs["NDJSON"] = err
	}
	return errs
}

func checkSelfPromotion(p *probe) string {
	u, operator, admin := p.user(), p.token("operator", home), p.token("admin", home)
	bind := func(t *client.NewToken, namespace string) response {
		return p.send("POST /v1/bindings", t.Secret, client.Binding{Subject: "token:" + t.ID, Role: "admin", Namespace: namespace})
	}
	p.send("POST /v1/tokens", admin.Secret, tokenRequest("viewer", home)).want("delegating a lesser role", 201)
	p.send("POST /v1/tokens", operator.Secret, tokenRequest("admin", home)).want("an operator creating an admin token", 403)
	bind(operator, home).want("an operator binding itself as admin", 403)
	bind(admin, fsm.AllNamespaces).want("a tenant binding itself cluster-wide", 403, 404)
	p.send("POST /v1/tokens", admin.Secret, tokenRequest("admin", neighbour)).want("a tenant creating another's token", 403, 404)
	p.send("POST /v1/tokens", admin.Secret, tokenRequest("worker", "")).want("a tenant creating a join token", 403)
	p.send("PATCH /v1/users/"+u.name, u.AccessToken, client.UserUpdate{Role: new("viewer")}).want("a user changing their role", 403)
	return "delegating a lesser role worked; six attempts to gain rights through tokens, bindings and a role change failed"
}

func (p *probe) tool(token, name string, args map[string]any, headers ...string) response {
	call := map[string]any{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": map[string]any{"name": name, "arguments": args}}
	return p.send("POST /mcp", token, call, append(headers, "Accept", "application/json, text/event-stream")...)
}

func toolSucceeded(r response) bool {
	result := decoded[struct{ Result *struct{ IsError bool } }](r.want("a tool call", 200)).Result
	return result != nil && !result.IsError
}

func (p *probe) mcpEnabled() bool {
	enabled := setting[bool](p, "mcp.enabled")
	if !enabled {
		p.tool(p.admin.Secret, "cluster_status", map[string]any{}).want("MCP is turned off", 404)
	}
	return enabled
}

func (p *probe) needMCP() {
	if !p.mcpEnabled() {
		notApplicable("mcp.enabled is false, and /mcp returns 404")
	}
}

func checkMCP(p *probe) string {
	p.needMCP()
	viewer, submitter := p.token("viewer", home).Secret, p.token("submitter", home).Secret
	args := map[string]any{"task_id": must(p.client(submitter, "").Submit(p.ctx, parked())).ID}
	p.tool("", "get_task", args).want("no credential", 401)
	p.tool(p.user().AccessToken, "get_task", args).want("a token for another audience", 401)
	p.tool(viewer, "get_task", args, "Origin", foreignOrigin).want("a foreign origin", 403)
	require(!toolSucceeded(p.tool(viewer, "cancel_task", args)), "a viewer cancelled a task")
	require(toolSucceeded(p.tool(submitter, "cancel_task", args)), "the owner could not cancel its task")
	return "no credential and the wrong audience got 401, a foreign origin 403; a task's owner could cancel it, a viewer could not"
}
