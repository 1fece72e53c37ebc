package cli

import (
	"strings"
	"testing"

	"holdfast/client"
)

func TestOnlyAMissingLeaderGetsAdviceAboutVoters(t *testing.T) {
	for reason, want := range map[string]string{client.ReasonNoLeader: "majority of the voters", "": "holdfast cluster status"} {
		err := &client.Problem{Type: "urn:holdfast:problem:" + client.CodeUnavailable, Status: 503, Reason: reason}
		if hint := new(App).Hint(err); !strings.Contains(hint, want) {
			t.Errorf("reason %q: %q lacks %q", reason, hint, want)
		}
	}
}

func TestOnlyThePolicysRefusalGetsAHint(t *testing.T) {
	refusal := func(code, location string) error {
		return &client.Problem{Type: client.ProblemPrefix + code, Status: 403, Errors: []client.ProblemField{{Location: location}}}
	}
	for name, err := range map[string]error{
		"a lock or a scope":     refusal(client.CodeForbidden, ""),
		"a task's host account": refusal(client.CodeGrantDenied, "body.host_account"),
		"a step's host account": refusal(client.CodeGrantDenied, "body.steps[1].host_account"),
	} {
		if hint := new(App).Hint(err); hint != "" {
			t.Errorf("%s: %q", name, hint)
		}
	}
	if hint := new(App).Hint(refusal(client.CodeGrantDenied, "body.mounts[0]")); !strings.Contains(hint, "policy show") {
		t.Errorf("a mount: %q", hint)
	}
}
