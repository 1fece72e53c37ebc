package e2b

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/lib/inprocess"
	"holdfast/node/internal/security/events"
	"holdfast/node/internal/security/keyring"
)

// rig is the E2B API over workspace routes that a test scripts. It has the sandbox "box".
type rig struct {
	*testing.T
	state   *statetest.State
	service *Service
	request Request
	routes  *http.ServeMux

	mu    sync.Mutex // held by each route
	box   client.Workspace
	calls []string // the patterns of the routes that were called
}

func newRig(t *testing.T) *rig {
	state := statetest.New(t)
	state.Must(fsm.CmdRotateKey, keyring.NewKey())
	h := state.AuditedHost()
	if err := h.Build(events.Feature, keyring.Feature); err != nil {
		t.Fatal(err)
	}
	h.Servers = func() []string { return nil }
	r := &rig{T: t, state: state, service: &Service{host: h, keys: keyring.Feature.Of(h), routes: routes}, routes: http.NewServeMux()}
	api, err := client.NewWithTransport(client.Config{Addrs: []string{"this-server:0"}}, inprocess.Transport(r.routes.ServeHTTP))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(api.Close)
	r.request = Request{Caller: &pipeline.Caller{Principal: "ann", Namespace: "default"}, API: api}
	r.request.DiscardBody = func() {}
	r.request.AllowPauses = func() func() { return func() {} }
	r.box = client.Workspace{Name: "box", State: "running", Runtime: client.RuntimeGVisor, Labels: &client.WorkspaceLabels{labelDir: home}}
	r.handle("GET /v1/workspaces/box", func(*http.Request) any { return r.box })
	r.handle("GET /v1/workspaces/{name}/wait", func(req *http.Request) any {
		w := r.box
		w.Name = req.PathValue("name")
		return w
	})
	return r
}

var (
	conflict = &client.Problem{Type: client.ProblemPrefix + client.CodeConflict, Status: http.StatusConflict}
	notFound = &client.Problem{Type: client.ProblemPrefix + client.CodeNotFound, Status: http.StatusNotFound}
)

// handle adds a route, which returns a body or a *client.Problem.
func (r *rig) handle(pattern string, respond func(*http.Request) any) {
	r.routes.HandleFunc(pattern, func(w http.ResponseWriter, req *http.Request) {
		r.mu.Lock()
		r.calls = append(r.calls, pattern)
		response := respond(req)
		r.mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		if p, refused := response.(*client.Problem); refused {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(p.Status)
		}
		_ = json.NewEncoder(w).Encode(response)
	})
}

func bodyOf[T any](req *http.Request) (body T) {
	_ = json.NewDecoder(req.Body).Decode(&body)
	return body
}

// setDeadline does what the API does with a request's TTL.
func (r *rig) setDeadline(ttl *client.Duration) {
	if ttl == nil {
		return
	}
	r.box.Deadline = nil
	if *ttl != 0 {
		r.box.Deadline = new(r.service.host.Now().Add(time.Duration(*ttl)))
	}
}

func newRequest(ctx context.Context, route string, body io.Reader) *http.Request {
	method, path, _ := strings.Cut(route, " ")
	req := httptest.NewRequestWithContext(ctx, method, Prefix+path, body)
	req.Header.Set("Content-Type", "application/json")
	return req
}

// serve returns "STATUS BODY". sandbox is that of the access token, or "" for the API key.
func (r *rig) serve(sandbox string, req *http.Request) string {
	w, request := httptest.NewRecorder(), r.request
	request.Sandbox = sandbox
	r.service.Serve(w, req, request)
	return fmt.Sprint(w.Code, " ", w.Body)
}

func (r *rig) control(route, body string) string {
	return r.serve("", newRequest(r.Context(), route, strings.NewReader(body)))
}

func (r *rig) inside(route, body string) string {
	return r.serve("box", newRequest(r.Context(), route, strings.NewReader(cmp.Or(body, "{}"))))
}

func (r *rig) expect(got string, wants ...string) {
	r.Helper()
	for _, want := range wants {
		if !strings.Contains(got, want) {
			r.Errorf("no %q in %.300s", want, got)
		}
	}
}
