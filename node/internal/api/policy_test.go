package api

import (
	"errors"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/frames"
)

// generous grants everything but the folder /kept, and takes any rules but bad
// ones.
type generous struct{}

func (generous) Check(principal string, _ fsm.Role, spec *fsm.Spec) (refused []client.ProblemField) {
	for _, m := range spec.Mounts {
		if m.Source == "/kept" {
			refused = append(refused, client.ProblemField{Location: "mounts[0].source", Message: "no rule lets " + principal + " read it"})
		}
	}
	return refused
}

func (generous) Validate(text string) error {
	if text == "bad" {
		return errors.New("line 1: it is bad")
	}
	return nil
}

func (generous) Warning(string) string { return "" }

func (generous) RefusesPreviewIn(string, string, fsm.Role, bool) string { return "" }

func (generous) BuiltIn() string { return "// built in" }

const kept = `{"command":["a"],"mounts":[{"source":"/kept"}]}`

// guards P7, P8: by no way does a spec get past the policy.
func TestGrantsAreAsked(t *testing.T) {
	h := newHarness(t, nil)
	p := h.do("POST", "/v1/tasks", "ann:submitter", kept).problem(t, 403, client.CodeGrantDenied)
	if len(p.Errors) != 1 || p.Errors[0].Location != "body.mounts[0].source" || !strings.Contains(p.Errors[0].Message, "token:ann") {
		t.Errorf("%+v", p)
	}
	p = h.do("POST", "/v1/tasks/batch", "ann:submitter", `{"tasks":[{"command":["a"]},`+kept+`]}`).problem(t, 403, client.CodeGrantDenied)
	if len(p.Errors) != 1 || p.Errors[0].Location != "body.tasks[1].mounts[0].source" {
		t.Errorf("%+v", p)
	}
	s := h.stream(h.http2, "ann:submitter")
	s.send(kept)
	if a := s.next(); a.Problem == nil || a.Problem.Code() != client.CodeGrantDenied {
		t.Errorf("stream: %+v", a)
	}
	if n := len(h.backend.state.List(fsm.Filter{})); n != 0 {
		t.Errorf("%d tasks were made", n)
	}
	got := h.audit.all()
	for _, l := range got {
		if !strings.Contains(l, client.CodeGrantDenied) {
			t.Errorf("audit: %s", l)
		}
	}
	if len(got) != 3 {
		t.Errorf("audit: %v", got)
	}
	f := newFastHarness(t, nil).login("ann:submitter")
	a := f.ask(f.request("", client.TaskSpec{Command: []string{"a"}, Mounts: []client.Mount{{Source: "/kept"}}}))
	if a.Code != frames.GrantDenied || !strings.Contains(a.Detail, "mounts[0].source: no rule") {
		t.Errorf("RPC: %+v", a)
	}
}

func TestPolicy(t *testing.T) {
	h := newHarness(t, nil)
	var p client.Policy
	h.do("GET", "/v1/policy", "ann:viewer", "").into(t, 200, &p)
	if p.Text != "" || p.BuiltIn != "// built in" {
		t.Errorf("%+v", p)
	}
	h.do("POST", "/v1/policy", "ann:admin", `{"text":"permit;"}`).into(t, 200, &p)
	if p.Text != "permit;" || p.Index == 0 || h.backend.state.Policy() != "permit;" {
		t.Errorf("%+v", p)
	}
	bad := h.do("POST", "/v1/policy", "ann:admin", `{"text":"bad"}`).problem(t, 422, client.CodeInvalid)
	if len(bad.Errors) != 1 || bad.Errors[0].Location != "body.text" {
		t.Errorf("%+v", bad)
	}
	h.do("POST", "/v1/policy", "ann:admin", `{"text":"`+strings.Repeat("x", fsm.MaxPolicyBytes+1)+`"}`).problem(t, 413, client.CodeTooLarge)
	h.do("GET", "/v1/policy", "ann:viewer", "").into(t, 200, &p)
	if p.Text != "permit;" {
		t.Errorf("after refusals: %+v", p)
	}
	if got := h.audit.all(); len(got) != 3 || !strings.Contains(got[0], "set-policy") || !strings.Contains(got[0], "sha256:") {
		t.Errorf("audit: %v", got)
	}
}
