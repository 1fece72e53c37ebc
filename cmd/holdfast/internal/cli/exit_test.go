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
