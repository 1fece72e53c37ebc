package api

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/frames"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/policy"
)

// demotable authenticates everyone with a role that a test can change.
type demotable struct{ role atomic.Value }

func (d *demotable) Authenticate(*http.Request) (string, fsm.Role, error) {
	return "token:ann", d.role.Load().(fsm.Role), nil
}

func (d *demotable) configure(c *setup) {
	d.role.Store(fsm.RoleAdmin)
	c.Authenticator, c.Policy, c.Grants = d, policy.Default(), policy.NewGrants(func(string) string { return "" })
}

// demotions are the outcomes of submitting a host mount as the role falls.
var demotions = []struct {
	role fsm.Role
	code string
}{{fsm.RoleAdmin, ""}, {fsm.RoleSubmitter, client.CodeGrantDenied}, {fsm.RoleViewer, client.CodeForbidden}}

func TestStreamFollowsRoleChange(t *testing.T) {
	var auth demotable
	h := newHarness(t, auth.configure)
	d := h.stream(h.http2, "ann")
	for _, step := range demotions {
		auth.role.Store(step.role)
		d.send(map[bool]string{false: kept, true: echo}[step.role == fsm.RoleViewer])
		if a := d.next(); (a.Problem == nil) != (step.code == "") || a.Problem != nil && a.Problem.Code() != step.code {
			t.Fatalf("role %v: %+v, want %q", step.role, a, step.code)
		}
	}
	if rest := d.rest(); len(rest) != 1 || rest[0].Line != 0 {
		t.Errorf("the stream ended with %+v", rest)
	}
}

func TestFastFollowsRoleChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var auth demotable
		h := newFastHarness(t, auth.configure)
		busy, idle := h.login("ann"), h.login("ann")
		spec := run("true")
		spec.Mounts = []client.Mount{{Source: "/kept"}}
		for _, step := range demotions {
			auth.role.Store(step.role)
			if a := busy.ask(busy.request("", spec)); (a.Code == 0) != (step.code == "") || a.Code != 0 && a.Code != frames.CodeOf(step.code) {
				t.Fatalf("role %v: %+v, want %q", step.role, a, step.code)
			}
		}
		var a frames.Answer
		if idle.read(&a); a.Number != 0 || a.Code != frames.CodeOf(client.CodeForbidden) {
			t.Errorf("the idle session ended with %+v", a)
		}
	})
}

func TestLongRequestsEndWithTheRole(t *testing.T) {
	for _, path := range []string{"wait?timeout=50s", "output?follow=true", "files"} {
		synctest.Test(t, func(t *testing.T) {
			var auth demotable
			h := newStillHarness(t, auth.configure)
			h.do("POST", "/v1/tasks", "ann", echo)
			h.backend.output = func(ctx context.Context, _ OutputRequest) (io.ReadCloser, OutputInfo, error) {
				<-ctx.Done()
				return nil, OutputInfo{}, ctx.Err()
			}
			demoted := time.Now().Add(10500 * time.Millisecond)
			time.AfterFunc(time.Until(demoted), func() { auth.role.Store(fsm.RoleNode) })
			h.do("GET", "/v1/tasks/t1/"+path, "ann", "").problem(t, 403, client.CodeForbidden)
			if late := time.Since(demoted); late < 0 || late > pipeline.RecheckInterval {
				t.Errorf("%s ended %v after the role changed", path, late)
			}
		})
	}
}
