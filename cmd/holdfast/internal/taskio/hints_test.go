package taskio

import (
	"testing"

	"holdfast/client"
)

func TestLikelyLimit(t *testing.T) {
	for _, c := range []struct {
		state, message, tail string
		hint                 bool
	}{
		{"failed", "", "java.lang.OutOfMemoryError: Java heap space", true},
		{"failed", "", "write error: No space left on device", true},
		{"failed", "it failed with its scratch folder full", "No space left on device", false},
		{"succeeded", "", "No space left on device", false},
		{"failed", "", "syntax error", false},
	} {
		got := likelyLimit(&client.Task{State: c.state, Result: &client.TaskResult{Message: c.message, Tail: c.tail}})
		if (got != "") != c.hint {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
