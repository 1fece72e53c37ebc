package jobcmd

import (
	"testing"

	"holdfast/client"
)

func TestOnlyAKeysWhiteSpaceIsPointedOut(t *testing.T) {
	rows := []client.Item{{Values: map[string]string{"SAMPLE": "s1", "LANE": "1 "}}}
	lines := []string{"a b", "c "}
	for _, c := range []struct {
		step client.StepSpec
		want string
	}{
		{client.StepSpec{Items: rows, Key: client.Key{"sample"}}, ""},
		{client.StepSpec{Items: rows, Key: client.Key{"sample", "lane"}}, "1 "},
		{client.StepSpec{Lines: lines}, ""},
		{client.StepSpec{Lines: lines, Key: client.Key{"line"}}, "c "},
	} {
		if got := paddedKeyValue(&c.step); got != c.want {
			t.Errorf("with the key %q: %q, want %q", c.step.Key, got, c.want)
		}
	}
}
