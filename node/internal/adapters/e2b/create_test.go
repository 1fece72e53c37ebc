package e2b

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/display"
)

func TestSandboxThatFitsNoNodeIsNotSaidToWait(t *testing.T) {
	r := newRig(t)
	r.box.State, r.box.Waiting = "queued", "0 of 1 nodes fit"
	r.handle("GET /v1/workspaces/box/wait", func(*http.Request) any { return conflict })
	r.handle("DELETE /v1/workspaces/box", func(*http.Request) any { return struct{}{} })
	c := &call{Request: r.request, Service: r.service}
	_, err := c.awaitNew(t.Context(), &r.box, nil, false)
	r.expect(fmt.Sprint(err), "was not created: 0 of 1 nodes fit")
	r.expect(fmt.Sprint(r.calls), "DELETE")
}

// allowCreation scripts the routes that create and delete workspaces, and returns the
// workspaces that exist. It calls created after each creation.
func (r *rig) allowCreation(created func(name string)) map[string]client.Workspace {
	existing := map[string]client.Workspace{}
	r.request.Defaults = func(*client.WorkspaceRequest) {}
	r.request.Template = func(_ context.Context, _ string, customize func(*client.WorkspaceRequest) error) (client.WorkspaceRequest, bool, error) {
		req := client.WorkspaceRequest{Spec: &client.TaskSpec{}}
		err := customize(&req)
		return req, false, err
	}
	r.handle("POST /v1/workspaces", func(req *http.Request) any {
		body := bodyOf[client.WorkspaceRequest](req)
		name := body.Name
		if _, taken := existing[name]; taken {
			return conflict
		}
		existing[name] = client.Workspace{Name: name, Owner: r.request.Caller.Principal, State: "queued", Labels: body.Labels, OnDeadline: body.OnDeadline}
		created(name)
		return existing[name]
	})
	r.handle("GET /v1/workspaces/{name}", func(req *http.Request) any {
		if w, ok := existing[req.PathValue("name")]; ok {
			return w
		}
		return notFound
	})
	r.service.host.Propose = func(_ context.Context, _ string, _ fsm.CommandType, body any) (fsm.Result, error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		update := body.(fsm.UpdateWorkspace)
		w := existing[path.Base(update.Key)]
		w.Labels = new(client.WorkspaceLabels(display.Labels(update.Options.Labels)))
		if !*update.Options.Delete {
			w.OnDeadline = "stop"
		}
		existing[w.Name] = w
		return fsm.Result{}, nil
	}
	r.handle("DELETE /v1/workspaces/{name}", func(req *http.Request) any {
		if req.Context().Err() == nil {
			delete(existing, req.PathValue("name"))
		}
		return empty{}
	})
	return existing
}

func TestRefusedCreationLeavesNoSandbox(t *testing.T) {
	r := newRig(t)
	existing := r.allowCreation(func(string) {})
	for body, want := range map[string]string{
		`{"timeout":-1}`:                          "400 ",
		`{"timeout":2592001}`:                     "400 ",
		`{"timeout":9223372036854775807}`:         "400 ",
		`{"timeout":"soon"}`:                      "400 ",
		`{"network":{"allowPublicTraffic":true}}`: "previews.max_share is 0",
	} {
		got := r.control("POST /sandboxes", body)
		if !strings.Contains(got, want) || len(existing) > 0 {
			t.Errorf("%s: got %s and %d sandboxes, want %q and none", body, got, len(existing), want)
		}
		clear(existing)
	}
}

func TestCallerWhoHangsUpLeavesNoSandbox(t *testing.T) {
	r := newRig(t)
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	existing := r.allowCreation(func(name string) {
		r.handle("GET /v1/workspaces/"+name+"/wait", func(*http.Request) any { return conflict }) // it has yet to start
		hangUp()
	})
	r.serve("", newRequest(ctx, "POST /sandboxes", nil))
	r.expect(fmt.Sprint(r.calls), "POST /v1/workspaces")
	if len(existing) > 0 {
		t.Errorf("a sandbox is left whose ID nobody has learned, after the calls %q", r.calls)
	}
}

func TestRepeatedCreationReturnsOnlyTheCallersSandbox(t *testing.T) {
	r := newRig(t)
	existing := r.allowCreation(func(string) {})
	create := func(principal, key string) string {
		r.request.Caller.Principal = principal
		req := newRequest(t.Context(), "POST /sandboxes", nil)
		req.Header.Set("Idempotency-Key", key)
		return r.serve("", req)
	}
	for i, step := range []struct {
		principal, key string
		sandboxes      int
	}{
		{"ann", "a", 1},
		{"ann", "a", 1},
		{"ann", "b", 2},
		{"bob", "a", 3},
		{"ann", "", 4},
		{"ann", "", 5},
	} {
		r.expect(create(step.principal, step.key), "201 ", `"envdAccessToken"`)
		if len(existing) != step.sandboxes {
			t.Fatalf("step %d: %d sandboxes, want %d", i, len(existing), step.sandboxes)
		}
	}

	for name, w := range existing {
		w.Owner = "bob" // who has taken the names after their deletion
		existing[name] = w
	}
	r.expect(create("ann", "a"), "409 ")
}

func TestSandboxWithoutTokensIsDeleted(t *testing.T) {
	for _, route := range []string{"POST /sandboxes", "POST /sandboxes/box/fork"} {
		r := newRig(t)
		existing := r.allowCreation(func(string) {})
		r.handle("POST /v1/workspaces/box/fork", func(*http.Request) any {
			existing["copy"] = client.Workspace{Name: "copy"}
			return existing["copy"]
		})
		r.service.host.Barrier = func(context.Context) error { return pipeline.ErrNoLeader } // which sealing a token needs
		r.expect(r.control(route, ""), pipeline.ErrNoLeader.Error())
		if len(existing) > 0 {
			t.Errorf("%s: a sandbox is left whose ID nobody has learned", route)
		}
	}
}

func TestCallerWhoHangsUpLeavesNoForks(t *testing.T) {
	r := newRig(t)
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	count := 0
	existing := r.allowCreation(func(name string) {
		if count++; count == 2 { // the first is ready by the time that this one is awaited
			r.handle("GET /v1/workspaces/"+name+"/wait", func(*http.Request) any {
				hangUp()
				return conflict
			})
		}
	})
	r.handle("POST /v1/workspaces/box/saves", func(*http.Request) any { return client.WorkspaceSave{} })
	r.serve("", newRequest(ctx, "POST /sandboxes/box/fork", strings.NewReader(`{"count":2}`)))
	if count != 2 || len(existing) > 0 {
		t.Errorf("%d of %d forks are left, after the calls %q", len(existing), count, r.calls)
	}
}
