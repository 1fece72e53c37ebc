package taskspec

import (
	"fmt"
	"maps"
	"testing"

	"holdfast/client"
	"holdfast/node/internal/framework/problem"
)

func TestLinksAndWithheldStdin(t *testing.T) {
	many := map[string]string{}
	for i := range client.MaxLinks + 1 {
		many[fmt.Sprint("/a/", i)] = "."
	}
	for name, c := range map[string]struct {
		task  client.TaskSpec
		valid bool
	}{
		"two links":             {client.TaskSpec{Links: map[string]string{"/home/a": ".", "/home/a b": "b/c"}}, true},
		"a relative path":       {task: client.TaskSpec{Links: map[string]string{"a": "."}}},
		"a way out":             {task: client.TaskSpec{Links: map[string]string{"/a": "../etc"}}},
		"in /work":              {task: client.TaskSpec{Links: map[string]string{"/work/a": "."}}},
		"in another":            {task: client.TaskSpec{Links: map[string]string{"/a": ".", "/a b": ".", "/a/b": "."}}},
		"too many":              {task: client.TaskSpec{Links: many}},
		"withheld":              {client.TaskSpec{StdinWithheld: true}, true},
		"withheld and yet sent": {task: client.TaskSpec{StdinWithheld: true, Stdin: "text"}},
	} {
		var f problem.Faults
		c.task.Command = []string{"true"}
		spec := Convert(&c.task, &f)
		if (f.Problem() == nil) != c.valid {
			t.Errorf("%s: %v", name, f.Problem())
		}
		var shown client.TaskSpec
		showLinks(&spec, &shown)
		showStdinWithheld(&spec, &shown)
		if c.valid && (!maps.Equal(shown.Links, c.task.Links) || shown.StdinWithheld != c.task.StdinWithheld) {
			t.Errorf("%s is shown as %v and %t", name, shown.Links, shown.StdinWithheld)
		}
	}
}
