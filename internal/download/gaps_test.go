package download

import (
	"slices"
	"strings"
	"testing"

	"holdfast/client"
)

func TestOnlyASuccessWithOutputsIsCopied(t *testing.T) {
	for _, c := range []struct {
		state   string
		outputs *client.Blob
		want    Outcome
	}{{"succeeded", &client.Blob{}, Stored}, {"succeeded", nil, Expired}, {"failed", &client.Blob{}, Missing}, {"running", nil, Missing}} {
		if got := OutcomeOf(client.JobTask{State: c.state, Outputs: c.outputs}); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestGapsAreNamedOrCounted(t *testing.T) {
	many := slices.Repeat([]Gap{{"a", "failed"}}, MaxNamedGaps+2)
	for _, c := range []struct {
		gaps  []Gap
		total int
		want  string
	}{
		{[]Gap{{"a", "failed"}, {"b", ""}}, 2, "a (failed), b (not started)"},
		{[]Gap{{"a", "queued"}}, 4, "a (queued) and 3 more"},
		{many, len(many), strings.Repeat("a (failed), ", MaxNamedGaps-1) + "a (failed) and 2 more"},
	} {
		if got := NameGaps(c.gaps, c.total); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
